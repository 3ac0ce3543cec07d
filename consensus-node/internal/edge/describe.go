package edge

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/version"
)

// Describer implements statusv1.NodeServer, for the proxies' /health and `holdfast status`.
type Describer struct {
	statusv1.UnimplementedNodeServer
	Node     *node.Node
	Registry *Registry
}

// Describe returns the node's version, the alarms that it has applied, and the services that it knows.
func (d Describer) Describe(context.Context, *statusv1.DescribeRequest) (*statusv1.DescribeResponse, error) {
	view, err := d.Node.Current()
	if err != nil {
		return nil, err
	}
	defer view.Release()
	response := &statusv1.DescribeResponse{Version: version.Holdfast, Services: d.Registry.registrations()}
	for _, alarm := range view.Alarms.Get(pb.AlarmType_NONE) {
		response.Alarms = append(response.Alarms, int32(alarm.GetAlarm()))
	}
	return response, nil
}
