// Package embedtest gives a test its own Holdfast member:
//
//	client := embedtest.Client(t)
package embedtest

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/embed"
)

// startTimeout turns a member that never becomes ready into a test failure.
const startTimeout = time.Minute

// Client starts a member with a temporary data directory and free ports, and returns a client of it.
// Both are closed when the test ends. flags are further flags of the holdfast command. The member's
// errors go to the test's output; "--log-level=info" adds more.
func Client(tb testing.TB, flags ...string) *clientv3.Client {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), startTimeout)
	defer cancel()
	server, err := embed.Start(ctx, embed.Config{DataDir: tb.TempDir(), Log: tb.Output(), Flags: append([]string{"--log-level=error"}, flags...)})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := server.Close(); err != nil {
			tb.Errorf("holdfast failed: %v", err)
		}
	})
	client, err := clientv3.New(clientv3.Config{Endpoints: server.Endpoints()})
	if err != nil {
		tb.Fatalf("connect to holdfast: %v", err)
	}
	tb.Cleanup(func() { _ = client.Close() }) // the test may have closed it already
	return client
}
