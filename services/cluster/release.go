package cluster

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// CheckRelease returns the error of [version.CheckPeer] for the consensus node behind conn. announced is the version
// in the node's first message.
//
// Up to 0.9, nodes announce no version, and their handshakes are alike. CheckRelease then asks the node to describe
// itself. A node that does not do so within the timeout is accepted, because it may be a healthy node of 0.9 that waits
// for a slow resolver.
func CheckRelease(ctx context.Context, conn grpc.ClientConnInterface, announced string, timeout time.Duration) error {
	if announced != "" {
		return version.CheckPeer(announced)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	description, err := statusv1.NewNodeClient(conn).Describe(ctx, &statusv1.DescribeRequest{})
	if err != nil && status.Code(err) != codes.Unimplemented { // 0.1 lacks the call
		return nil
	}
	return version.CheckPeer(description.GetVersion())
}
