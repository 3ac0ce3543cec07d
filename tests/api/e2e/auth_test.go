package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// authIsOff: a client with a name and a password goes on without them.
func authIsOff(t *testing.T, s *system) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: s.Endpoints(), Username: "somebody", Password: "secret", DialTimeout: timeout, Context: t.Context(),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	written, err := client.Put(bounded(t), key(t, "k"), "v")
	require.NoError(t, err)

	_, err = client.Authenticate(bounded(t), "somebody", "secret")
	require.EqualError(t, err, "etcdserver: authentication is not enabled")
	off, err := client.AuthDisable(bounded(t))
	require.NoError(t, err)
	state, err := client.AuthStatus(bounded(t))
	require.NoError(t, err)
	require.False(t, state.Enabled)
	require.EqualValues(t, 1, state.AuthRevision)
	for _, header := range []*pb.ResponseHeader{off.Header, state.Header} {
		require.Equal(t, written.Header.ClusterId, header.ClusterId)
		require.NotZero(t, header.MemberId)
		require.GreaterOrEqual(t, header.Revision, written.Header.Revision)
		require.GreaterOrEqual(t, header.RaftTerm, written.Header.RaftTerm)
	}
}
