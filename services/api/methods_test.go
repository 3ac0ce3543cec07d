package api_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

func TestEveryIDHasOneRow(t *testing.T) {
	rows := map[consensusv1.Method]int{}
	for m := range api.Methods() {
		rows[m.ID]++
		if m.ID != 0 && m.Name != "" {
			require.True(t, strings.EqualFold("METHOD"+m.Name, strings.ReplaceAll(m.ID.String(), "_", "")), "%s has ID %s", m.Name, m.ID)
		}
	}
	for number := range consensusv1.Method_name {
		if id := consensusv1.Method(number); id != 0 {
			require.Equal(t, 1, rows[id], "rows for %s", id)
			require.Equal(t, id, api.MethodByID(id).ID)
		}
	}
}

func TestEveryEtcdRPCHasOneRow(t *testing.T) {
	type streams struct{ client, server bool }
	want, got := map[string]streams{}, map[string]streams{}
	services := pb.File_rpc_proto.Services()
	for i := range services.Len() {
		service := services.Get(i)
		for j := range service.Methods().Len() {
			rpc := service.Methods().Get(j)
			want["/"+string(service.FullName())+"/"+string(rpc.Name())] = streams{rpc.IsStreamingClient(), rpc.IsStreamingServer()}
		}
	}
	for m := range api.Methods() {
		if name := m.FullName(); strings.HasPrefix(name, "/etcdserverpb.") { // the proxy's package locks checks the others
			require.NotContains(t, got, name)
			got[name] = streams{m.ClientStreams, m.ServerStreams}
		}
	}
	require.Equal(t, want, got)
}

func TestUnknownID(t *testing.T) {
	for _, id := range []consensusv1.Method{-1, 0, consensusv1.Method(len(consensusv1.Method_name))} {
		require.Zero(t, api.MethodByID(id))
	}
}
