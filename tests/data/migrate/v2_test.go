package migrate

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// Responses of etcd 3.4.23 to a listing of its v2 keys.
const (
	v2Disabled = "404 page not found"
	v2Empty    = `{"action":"get","node":{"dir":true}}`
	v2Keys     = `{"action":"get","node":{"dir":true,"nodes":[{"key":"/d","dir":true,"nodes":[{"key":"/d/k","value":"1"}]}]}}`
	v2Denied   = `{"errorCode":110,"message":"The request requires user authentication"}`
	v2Down     = ""
)

// as34 returns the migration from a source that reports version 3.4, and whose member answers a
// request for its v2 keys with the content of listing.
func (m *migration) as34(t *testing.T, listing *atomic.Value, h hook) *migration {
	t.Helper()
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := listing.Load().(string)
		switch {
		case body == v2Disabled || !strings.HasPrefix(r.URL.Path, "/v2/keys"):
			w.WriteHeader(http.StatusNotFound)
		case body == v2Denied:
			w.WriteHeader(http.StatusUnauthorized)
		case body == v2Down:
			w.WriteHeader(http.StatusBadGateway)
		}
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(member.Close)
	replies := map[string]proto.Message{
		"Status":     &pb.StatusResponse{Version: "3.4.23"},
		"MemberList": &pb.MemberListResponse{Members: []*pb.Member{{ClientURLs: []string{member.URL}}}},
	}
	return m.through(relay(t, m.source, func(ctx context.Context, p passage) error {
		if reply := replies[p.method]; reply != nil && p.response != nil {
			data, err := proto.Marshal(reply)
			p.response.ProtoReflect().SetUnknown(data)
			return err
		}
		return h(ctx, p)
	}), m.target.Endpoints()[0])
}

func TestV2KeysAreNotDroppedSilently(t *testing.T) {
	t.Parallel()
	var listing atomic.Value
	direct := simple(t)
	direct.source.put(t, "key", "value", 0)
	m := direct.as34(t, &listing, func(_ context.Context, p passage) error {
		if comparison.at(p) {
			listing.Store(v2Keys)
		}
		return nil
	})
	for body, want := range map[string]string{v2Keys: `"/d/k"`, v2Denied: "401", v2Down: "502"} {
		listing.Store(body)
		m.start(t, "run").fails(t, want, "--discard-v2-keys")
	}
	require.True(t, m.target.writable(t))

	listing.Store(v2Empty)
	m.follow(t).Kill()
	m.start(t, "cutover").fails(t, "the fence does not stop v2 writes", "--discard-v2-keys")
	listing.Store(v2Disabled) // until the comparison
	m.start(t, "cutover").fails(t, `"/d/k"`, "the source accepts writes")
	m.requireWritable(t, true, false)

	m.start(t, "cutover", "--discard-v2-keys").succeeds(t)
	m.start(t, "abort").succeeds(t)
	run := m.start(t, "run", "--discard-v2-keys")
	run.Await(t, "following the source")
	run.Kill()

	listing.Store(v2Disabled)
	direct.as34(t, &listing, func(context.Context, passage) error { return nil }).start(t, "cutover").succeeds(t)
}
