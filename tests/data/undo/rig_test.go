package undo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdutl")...))
}

const timeout = 90 * time.Second

var bounded = testctx.Factory(timeout)

// The exit codes.
const (
	success = 0
	failed  = 1
	differs = 1
	trouble = 2
	skipped = 4
	partial = 4
)

// store is a cluster with a client, and the flags with which the commands reach it.
type store struct {
	t      *testing.T
	client *clientv3.Client
	flags  []string
}

func newStore(t *testing.T, c *framework.Cluster) store {
	t.Helper()
	return store{t: t, client: c.Client(t), flags: []string{"--endpoints=" + strings.Join(c.Endpoints(), ",")}}
}

// with returns the store with further flags for the commands.
func (s store) with(flags ...string) store {
	s.flags = slices.Concat(s.flags, flags)
	return s
}

func (s store) command(args ...string) *exec.Cmd {
	cmd := exec.Command(framework.Program(s.t, "holdfast"), slices.Concat(args, s.flags)...)
	cmd.Env = []string{"TMPDIR=" + s.t.TempDir()}
	return cmd
}

// run requires that a command exits with the code, and returns its standard output followed by its standard error.
func (s store) run(code int, args ...any) string {
	s.t.Helper()
	got, output := s.try(args...)
	require.Equal(s.t, code, got, "%v:\n%s", args, output)
	return output
}

// try is run for any exit code.
func (s store) try(args ...any) (code int, output string) {
	var stdout, stderr strings.Builder
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = fmt.Sprint(arg)
	}
	cmd := s.command(words...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	code = launch.ExitCode(launch.Run(bounded(s.t), cmd))
	return code, stdout.String() + stderr.String()
}

// do commits one transaction, and returns its revision.
func (s store) do(ops ...clientv3.Op) int64 {
	s.t.Helper()
	response, err := s.client.Txn(bounded(s.t)).Then(ops...).Commit()
	require.NoError(s.t, err)
	return response.Header.GetRevision()
}

func (s store) put(key, value string, options ...clientv3.OpOption) int64 {
	s.t.Helper()
	return s.do(clientv3.OpPut(key, value, options...))
}

func (s store) deletePrefix(prefix string) int64 {
	s.t.Helper()
	return s.do(clientv3.OpDelete(prefix, clientv3.WithPrefix()))
}

// fill writes the keys PREFIX0000 and so on.
func (s store) fill(prefix string, keys, valueBytes int) {
	s.t.Helper()
	var ops []clientv3.Op
	for i := range keys {
		ops = append(ops, clientv3.OpPut(fmt.Sprintf("%s%04d", prefix, i), fmt.Sprintf("%0*d", valueBytes, i)))
	}
	for part := range slices.Chunk(ops, 100) {
		s.do(part...)
	}
}

func (s store) get(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	s.t.Helper()
	response, err := s.client.Get(bounded(s.t), key, options...)
	require.NoError(s.t, err)
	return response
}

func (s store) revision() int64 { return s.get("any").Header.GetRevision() }

// contents returns all keys with their values.
func (s store) contents() map[string]string {
	s.t.Helper()
	all := map[string]string{}
	for _, kv := range s.get("", clientv3.WithPrefix()).Kvs {
		all[string(kv.GetKey())] = string(kv.GetValue())
	}
	return all
}

func (s store) compact(revision int64) {
	s.t.Helper()
	s.must(s.client.Compact(bounded(s.t), revision))
}

func (s store) grant(ttl int64) clientv3.LeaseID {
	s.t.Helper()
	lease, err := s.client.Grant(bounded(s.t), ttl)
	require.NoError(s.t, err)
	return lease.ID
}

// must requires that a call of the client has succeeded.
func (s store) must(_ any, err error) {
	s.t.Helper()
	require.NoError(s.t, err)
}

func (s store) ctx() context.Context { return bounded(s.t) }
