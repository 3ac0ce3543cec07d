package backup

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/stretchr/testify/require"
)

// s3Server is an S3 service with faults, and with the permissions and versions that AWS documents.
type s3Server struct {
	url string
	// down fails every request. forgetful stores objects but reports a failure. careless ignores
	// If-None-Match.
	down, forgetful, careless atomic.Bool
	failed                    atomic.Int64
	// full rejects the uploads whose path contains it, until a snapshot is deleted.
	full atomic.Pointer[string]
	// cutAfter, if not 0, breaks the connection of each download after that many bytes, or before the first.
	cutAfter atomic.Int64
	// badRequest, if set, is the error code with which every request gets status 400.
	badRequest atomic.Pointer[string]
	// policy, if set, lists the allowed actions. Each may have a prefix, as in "s3:GetObject prod/a/segments/".
	policy atomic.Pointer[[]string]
	// versioned makes a deletion add a delete marker. failedCompletions is the number of completions of uploads that
	// are yet to fail within a response with status 200.
	versioned         atomic.Bool
	failedCompletions atomic.Int64
	backend           *s3mem.Backend
	clock             gofakes3.TimeSourceAdvancer
}

func newS3(t *testing.T) *s3Server {
	t.Helper()
	s := &s3Server{clock: gofakes3.FixedTimeSource(time.Now())}
	s.backend = s3mem.New(s3mem.WithTimeSource(s.clock))
	require.NoError(t, s.backend.CreateBucket("backups"))
	service := s.asDocumented(gofakes3.New(s.backend).Server())
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.careless.Load() {
			r.Header.Del("If-None-Match")
		}
		if r.URL.Query().Has("delete") {
			body, _ := io.ReadAll(r.Body)
			if r.Body = io.NopCloser(bytes.NewReader(body)); bytes.Contains(body, []byte("/snapshots/")) {
				s.full.Store(nil)
			}
		}
		switch full, code := s.full.Load(), s.badRequest.Load(); {
		case code != nil:
			writeError(w, http.StatusBadRequest, *code)
		case r.Method == http.MethodPut && full != nil && strings.Contains(r.URL.Path, *full):
			w.WriteHeader(http.StatusInsufficientStorage)
		case !strings.Contains(r.Header.Get("Authorization"), "Credential="+accessKey+"/"):
			w.WriteHeader(http.StatusForbidden)
		case r.Method == http.MethodPut && s.forgetful.CompareAndSwap(true, false):
			service.ServeHTTP(httptest.NewRecorder(), r)
			fallthrough
		case s.down.Load():
			s.failed.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.Method == http.MethodGet && r.URL.RawQuery == "" && s.cutAfter.Load() != 0:
			whole := httptest.NewRecorder()
			service.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			w.WriteHeader(whole.Code)
			_, _ = io.CopyN(w, whole.Body, s.cutAfter.Load()) // the server closes a connection whose body is short
		default:
			service.ServeHTTP(w, r)
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // it reports every cancelled read
	server.Start()
	t.Cleanup(server.Close)
	s.url = "s3://backups/prod/a?region=us-east-1&endpoint=" + server.URL
	return s
}

func writeError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

func (s *s3Server) allow(actions ...string) { s.policy.Store(&actions) }

func (s *s3Server) allows(action, key string) bool {
	policy := s.policy.Load()
	return policy == nil || slices.ContainsFunc(*policy, func(statement string) bool {
		allowed, prefix, _ := strings.Cut(statement, " ")
		return allowed == action && strings.HasPrefix(key, prefix)
	})
}

// actionOf returns the permission that a request needs, and the key or prefix to which it applies.
func actionOf(r *http.Request) (action, key string) {
	key = strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/backups"), "/")
	switch query := r.URL.Query(); {
	case query.Has("location"):
		return "s3:GetBucketLocation", ""
	case key == "" && query.Has("uploads"):
		return "s3:ListBucketMultipartUploads", ""
	case key == "":
		return "s3:ListBucket", query.Get("prefix")
	case r.Method == http.MethodDelete && query.Has("uploadId"):
		return "s3:AbortMultipartUpload", key
	case r.Method == http.MethodDelete:
		return "s3:DeleteObject", key
	case r.Method == http.MethodGet || r.Method == http.MethodHead:
		return "s3:GetObject", key
	}
	return "s3:PutObject", key
}

// asDocumented adds the behaviour of AWS that the library's service lacks.
func (s *s3Server) asDocumented(service http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		action, key := actionOf(r)
		missing := func() bool {
			_, err := s.backend.HeadObject("backups", key)
			return err != nil
		}
		switch query := r.URL.Query(); {
		case query.Has("delete"):
			s.deleteObjects(w, r)
		// Only a caller that may list the bucket learns that an object is missing. As on Ceph, a prefix is not enough.
		case !s.allows(action, key), action == "s3:GetObject" && !s.allows("s3:ListBucket", "") && missing():
			writeError(w, http.StatusForbidden, "AccessDenied")
		case r.Method == http.MethodPost && query.Has("uploadId") && s.failedCompletions.Add(-1) >= 0:
			writeError(w, http.StatusOK, "InternalError")
		default:
			service.ServeHTTP(w, r)
		}
	})
}

// deleteObjects answers with status 200, and with a result or an error for each key.
func (s *s3Server) deleteObjects(w http.ResponseWriter, r *http.Request) {
	var request struct{ Object []struct{ Key string } }
	if xml.NewDecoder(r.Body).Decode(&request) != nil {
		writeError(w, http.StatusBadRequest, "MalformedXML")
		return
	}
	marker := ""
	if s.versioned.Load() {
		marker = "<DeleteMarker>true</DeleteMarker><DeleteMarkerVersionId>marker</DeleteMarkerVersionId>"
	}
	fmt.Fprint(w, "<DeleteResult>")
	for _, object := range request.Object {
		if s.allows("s3:DeleteObject", object.Key) {
			_, _ = s.backend.DeleteObject("backups", object.Key)
			fmt.Fprintf(w, "<Deleted><Key>%s</Key>%s</Deleted>", object.Key, marker)
		} else {
			fmt.Fprintf(w, "<Error><Key>%s</Key><Code>AccessDenied</Code><Message>Denied</Message></Error>", object.Key)
		}
	}
	fmt.Fprint(w, "</DeleteResult>")
}

// leaveProbe stores the probe of a backup that crashed two hours ago.
func (s *s3Server) leaveProbe(t *testing.T) {
	t.Helper()
	s.clock.Advance(-2 * time.Hour)
	const name = "prod/a/unfinished/probe-old"
	ok(s.backend.PutObject("backups", name, map[string]string{}, strings.NewReader(""), 0, nil))(t)
	s.clock.Advance(2 * time.Hour)
}
