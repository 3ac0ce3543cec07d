package request

import (
	"context"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

func (p *parser) changes(_ *consensusv1.Call, request *changelogv1.ChangesRequest) (work, error) {
	return work{linear: true, long: true, read: func(_ context.Context, view *node.View) (proto.Message, error) {
		if view.GenerationPending() { // a backup would take the first generation for a restore
			return nil, rpctypes.ErrGRPCNoLeader
		}
		response := p.backend.Node.Changelog.Read(view.View, request)
		response.ClusterId, response.Lineage = p.backend.ClusterID, new(view.Generation())
		response.Compresses = p.backend.Store.Compressing()
		return response, nil
	}}, nil
}
