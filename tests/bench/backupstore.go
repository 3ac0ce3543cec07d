package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// backupStore is an S3 service in this process. It notes when each revision was acknowledged and when it
// arrived, so the lag does not depend on the backup's own metrics.
type backupStore struct {
	url   string
	close func()

	mu           sync.Mutex
	snapshot     bool
	acknowledged []revisionAt
	// stored has the last revision of each segment, in order.
	stored []revisionAt
}

type revisionAt struct {
	revision int64
	at       time.Time
}

// lastRevisionOffset is the position of a segment's last revision; see cli/internal/backup/segment/FORMAT.md.
const lastRevisionOffset = 56

func newBackupStore() (*backupStore, error) {
	backend := s3mem.New()
	if err := backend.CreateBucket("bench"); err != nil {
		return nil, err
	}
	s, service := &backupStore{}, gofakes3.New(backend).Server()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body bytes.Buffer
		r.Body = io.NopCloser(io.TeeReader(r.Body, &body))
		service.ServeHTTP(w, r)
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case r.Method != http.MethodPut:
		case strings.HasSuffix(r.URL.Path, ".snap"):
			s.snapshot = true
		case strings.HasSuffix(r.URL.Path, ".seg") && body.Len() >= lastRevisionOffset+8:
			s.stored = append(s.stored, revisionAt{int64(binary.BigEndian.Uint64(body.Bytes()[lastRevisionOffset:])), time.Now()})
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // it reports every cancelled read
	server.Start()
	s.url, s.close = "s3://bench?region=us-east-1&endpoint="+server.URL, server.Close
	return s, nil
}

// command returns `holdfast backup ARGS` with static credentials only, and its output.
func (s *backupStore) command(ctx context.Context, st *stage, args ...string) (*exec.Cmd, *bytes.Buffer) {
	cmd, output := exec.CommandContext(ctx, filepath.Join(st.bin, "holdfast"), append([]string{"backup"}, args...)...), &bytes.Buffer{}
	cmd.Env = []string{"AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench", "AWS_EC2_METADATA_DISABLED=true", "TMPDIR=" + os.TempDir()}
	cmd.Stdout, cmd.Stderr = output, output
	return cmd, output
}

func (s *backupStore) hasSnapshot() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.snapshot {
		return errors.New("the backup has stored no snapshot")
	}
	return nil
}

func (s *backupStore) hasRevision(revision int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.stored) == 0 || s.stored[len(s.stored)-1].revision < revision {
		return fmt.Errorf("the backup has not stored revision %d", revision)
	}
	return nil
}

// timedPut returns puts of values that do not compress, and notes their acknowledgements.
func (s *backupStore) timedPut(conn *grpc.ClientConn, random *rand.Rand) call {
	return func(ctx context.Context) error {
		response, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: keyAt(random.IntN(keys)), Value: value(random, valueBytes)})
		s.mu.Lock()
		defer s.mu.Unlock()
		s.acknowledged = append(s.acknowledged, revisionAt{response.GetHeader().GetRevision(), time.Now()})
		return err
	}
}

// longestLag returns the longest time until a put that was acknowledged in a measured interval was stored.
func (s *backupStore) longestLag(spans []span) (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, measured := range spans {
		for _, put := range s.acknowledged {
			i := sort.Search(len(s.stored), func(i int) bool { return s.stored[i].revision >= put.revision })
			if put.at.After(measured.before.at) && put.at.Before(measured.after.at) && i < len(s.stored) {
				longest = max(longest, s.stored[i].at.Sub(put.at))
			}
		}
	}
	return longest
}
