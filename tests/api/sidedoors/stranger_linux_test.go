package sidedoors

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/base64"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast")...))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

const (
	timeout, tick = 30 * time.Second, 50 * time.Millisecond
	// The stranger reads secretKey and writes victimKey. It does not know hiddenKey, which keeps changing.
	hiddenKey, secretKey, victimKey = "/name-of-a-hidden-key", "/secret", "/victim"
	secretValue                     = "value-of-a-secret-key"
	// token is the --initial-cluster-token, which is no secret.
	token = "holdfast-local"
)

// findings collects what a stranger has got.
type findings struct {
	mu    sync.Mutex
	found map[string]bool
}

func (f *findings) add(address, how, what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.found[address+" "+how+" "+what] = true
}

func (f *findings) check(address, how string, response []byte) {
	for _, text := range []string{hiddenKey, secretValue} {
		inJSON := base64.StdEncoding.AppendEncode(nil, []byte(text))
		if bytes.Contains(response, []byte(text)) || bytes.Contains(response, inJSON) {
			f.add(address, how, "reveals")
		}
	}
}

// intrude tries every listener of the processes, without a certificate and with each given one. It returns what
// has worked, including any change of the keys or the members. owner is a client with all permissions.
func intrude(t *testing.T, c *framework.Cluster, owner *clientv3.Client, certificates ...tls.Certificate) []string {
	t.Helper()
	put := func(key string) int64 { return must(owner.Put(t.Context(), key, secretValue)).Header.GetRevision() }
	victim, secret := put(victimKey), put(secretKey)
	put(hiddenKey)
	members := len(must(owner.MemberList(t.Context())).Members)
	configs := []*tls.Config{nil, {InsecureSkipVerify: true}}
	for _, certificate := range certificates {
		configs = append(configs, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{certificate}})
	}
	f := &findings{found: map[string]bool{}}
	for _, name := range c.Processes() {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		var attempts, unary sync.WaitGroup
		for _, address := range listenersOf(t, c.PID(t, name)) {
			attempts.Go(func() { f.tryNATS(ctx, address) })
			for _, config := range configs {
				unary.Add(2)
				attempts.Go(func() { f.tryRPCs(ctx, address, config, unary.Done) })
				attempts.Go(func() { f.tryRoutes(ctx, address, config, unary.Done) })
			}
		}
		unary.Wait()
		// The streams began with those calls. One that was not refused gets these changes no later than the owner.
		for range 5 {
			require.NotEmpty(t, (<-owner.Watch(ctx, hiddenKey, clientv3.WithRev(put(hiddenKey)))).Events)
		}
		cancel()
		attempts.Wait()
	}
	kvs := must(owner.Get(t.Context(), "", clientv3.WithPrefix())).Kvs
	if len(kvs) != 3 || kvs[1].GetModRevision() != secret || kvs[2].GetModRevision() != victim {
		f.add("the", "keys", "have changed")
	}
	require.Len(t, must(owner.MemberList(t.Context())).Members, members)
	return slices.Sorted(maps.Keys(f.found))
}
