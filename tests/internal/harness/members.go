package harness

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// memberName matches the names that package framework gives to the members of the Raft group.
var memberName = regexp.MustCompile(`^[sn]\d+$`)

// Members returns the names of the running members: the standalone processes, or the nodes of the split system.
func Members(c *framework.Cluster) []string {
	return slices.DeleteFunc(c.Running(), func(name string) bool { return !memberName.MatchString(name) })
}

// MemberURL returns the URL at which the named member itself answers the Maintenance service.
func MemberURL(c *framework.Cluster, name string) string {
	if c.Ports[name].Admin != 0 {
		return c.AdminURL(name)
	}
	return c.ClientURL(name)
}

// roles asks every running member for its ID, and fails unless all of them follow one that runs.
func roles(ctx context.Context, tb testing.TB, c *framework.Cluster) (leader string, ids map[string]uint64, _ error) {
	tb.Helper()
	ids, followed := map[string]uint64{}, map[uint64]bool{}
	for _, name := range Members(c) {
		conn := c.Conn(tb, MemberURL(c, name))
		status, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		_ = conn.Close()
		if err != nil {
			return "", nil, fmt.Errorf("the status of %s: %w", name, err)
		}
		ids[name], followed[status.GetLeader()] = status.GetHeader().GetMemberId(), true
		if status.GetLeader() == ids[name] {
			leader = name
		}
	}
	if leader == "" || len(followed) != 1 {
		return "", nil, fmt.Errorf("the members %v follow %v", ids, followed)
	}
	return leader, ids, nil
}

// Leader waits until all running members follow one of them, and returns its name and theirs. No member
// may be paused or cut off, and auth must be off.
func Leader(tb testing.TB, c *framework.Cluster) (leader string, followers []string) {
	tb.Helper()
	Await(tb, func(ctx context.Context) (err error) {
		leader, _, err = roles(ctx, tb, c)
		return err
	})
	return leader, slices.DeleteFunc(Members(c), func(name string) bool { return name == leader })
}

// MoveLeader makes the named member lead, and returns its ID. It has the requirements of Leader.
func MoveLeader(tb testing.TB, c *framework.Cluster, name string) (id uint64) {
	tb.Helper()
	Await(tb, func(ctx context.Context) error {
		leader, ids, err := roles(ctx, tb, c)
		if id = ids[name]; err == nil && leader != name {
			_, err = pb.NewMaintenanceClient(c.Conn(tb, MemberURL(c, leader))).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: id})
		}
		return err
	})
	return id
}

// AddLearner reserves ports for a member and adds it as a learner, which the cluster refuses until its members
// have been connected for a while. The caller starts it with Cluster.Join.
func AddLearner(tb testing.TB, c *framework.Cluster, client *clientv3.Client, name string) (added *clientv3.MemberAddResponse) {
	tb.Helper()
	url := c.Reserve(tb, name)
	Await(tb, func(ctx context.Context) (err error) {
		added, err = client.MemberAddAsLearner(ctx, []string{url})
		return err
	})
	return added
}

// Promote waits until a learner has caught up, and makes it a voter.
func Promote(tb testing.TB, client *clientv3.Client, id uint64) {
	tb.Helper()
	Await(tb, func(ctx context.Context) error {
		_, err := client.MemberPromote(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotLearner) { // an earlier attempt timed out
			return nil
		}
		return err
	})
}
