package kubernetes

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// store is the cluster behind the API server, with a client that bypasses the API server.
type store struct {
	*framework.Cluster
	client *clientv3.Client
}

// startStore starts a cluster with mutual TLS. Like kubeadm, it shortens the interval of progress
// notifications, which keep the watches of idle resources ahead of compactions.
func startStore(t *testing.T, start starter, options framework.Options) *store {
	t.Helper()
	options.TLS, options.Args = true, []string{"--watch-progress-notify-interval", "500ms"}
	c := start(t, options)
	return &store{Cluster: c, client: c.Client(t)}
}

// retry repeats a call until it succeeds.
func retry(t *testing.T, what string, call func(context.Context) error) {
	t.Helper()
	await(t, what, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
		defer cancel()
		return call(ctx)
	})
}

// read returns the workload's objects of one resource, and the store's revision.
func (s *store) read(t *testing.T, resource string) (stored versions, revision int64) {
	t.Helper()
	var response *clientv3.GetResponse
	retry(t, "a read", func(ctx context.Context) (err error) {
		response, err = s.client.Get(ctx, keyPrefix(resource), clientv3.WithPrefix(), clientv3.WithKeysOnly())
		return err
	})
	stored = versions{}
	for _, kv := range response.Kvs {
		stored[strings.TrimPrefix(string(kv.Key), keyPrefix(resource))] = kv.ModRevision
	}
	return stored, response.Header.Revision
}

func (s *store) revision(t *testing.T) int64 {
	t.Helper()
	_, revision := s.read(t, resources[0])
	return revision
}

// leader returns the name of the leader. Every endpoint must be running.
func (s *store) leader(t *testing.T) (name string) {
	t.Helper()
	retry(t, "a leader", func(ctx context.Context) error {
		list, listErr := s.client.MemberList(ctx)
		status, statusErr := s.client.Status(ctx, s.Endpoints()[0])
		if err := errors.Join(listErr, statusErr); err != nil {
			return err
		}
		for _, member := range list.Members {
			if member.ID == status.Leader {
				name = member.Name
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return name
}

// members returns the names of the processes that have data.
func (s *store) members() []string {
	if s.Name == "split" {
		return []string{"n1", "n2", "n3"}
	}
	return s.Processes()
}

// services returns the watch-hubs, lease-services and proxies of the split system, in that order.
func (s *store) services() []string { return except(s.Processes(), append(s.members(), "nats")...) }

func except(names []string, excluded ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(excluded, name) })
}

// holdfast runs a command that must succeed.
func holdfast(t *testing.T, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	output, err := exec.CommandContext(ctx, framework.Program(t, "holdfast"), args...).CombinedOutput()
	require.NoError(t, err, "holdfast %s:\n%s", strings.Join(args, " "), output)
}
