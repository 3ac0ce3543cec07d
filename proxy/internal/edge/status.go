package edge

import (
	"context"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
)

// statusWithUnreachable adds an error for each unreachable member to Status. Clients of the split
// system cannot ask each member, so they would not otherwise see one fail. The errors come from the proxy's
// Join (topology) streams to the members, so no call waits for a dead member. A standalone member reports
// only on itself, as in etcd.
func (e *Edge) statusWithUnreachable(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	answer, err := e.config.Calls.DoOrLocal(ctx, call)
	if err != nil || e.config.Topology.Table().Own != "" {
		return answer, err
	}
	state, _ := e.config.Topology.State()
	var unreachable []string
	for _, m := range state.Members {
		if m.Err != nil {
			text := fmt.Sprintf("member %q (%x) at %s is unreachable: %v", m.Name, m.ID, m.Address, m.Err)
			unreachable = append(unreachable, strings.ToValidUTF8(text, "?"))
		}
	}
	if unreachable == nil {
		return answer, nil
	}
	response := &pb.StatusResponse{}
	if err := proto.Unmarshal(answer.GetResponse(), response); err != nil {
		return nil, fmt.Errorf("edge: cannot decode a member's status: %w", err)
	}
	response.Errors = append(response.Errors, unreachable...)
	encoded, err := proto.Marshal(response)
	return &consensusv1.Answer{Response: encoded, Revision: answer.GetRevision()}, err
}
