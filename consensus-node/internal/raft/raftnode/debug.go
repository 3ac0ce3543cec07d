package raftnode

import (
	"context"

	"go.etcd.io/raft/v3"
)

// StatusJSON returns Raft's whole status, as etcd shows it in /debug/vars.
func (n *Node) StatusJSON(ctx context.Context) ([]byte, error) {
	var whole raft.Status
	if err := n.do(ctx, func() { whole = n.loop.raw.Status() }); err != nil {
		return nil, err
	}
	return whole.MarshalJSON()
}
