package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/config"
)

const fenceWarning = "holdfast: warning: this lifts the fence of a live migration or a promoted standby. " +
	"If the other cluster is in use, both will accept writes. " +
	`"holdfast migrate status" shows that, and "holdfast migrate abort" lifts a fence safely.`

// checkDisarm warns if the command is "alarm disarm" and would lift a fence. On a terminal it also asks, and returns an
// error if the user declines.
func checkDisarm(ctx context.Context, src config.Source, stderr io.Writer) error {
	var c connection
	f := newFlags()
	f.Bool("debug", false, "")
	if !c.parse(f, src, "alarm", "disarm") {
		return nil
	}
	if err := c.completeLogin(); err != nil || !c.fenced(ctx) {
		return err
	}
	fmt.Fprintln(stderr, fenceWarning)
	return progress.Confirm(ctx, stderr, "Lift the fence?", errors.New("no alarm was disarmed"), nil)
}

// fenced reports whether the cluster lists a fence. It ignores errors, which etcdctl meets too and explains.
func (c *connection) fenced(ctx context.Context) (fenced bool) {
	_ = c.call(ctx, c.client.Endpoints, func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.AlarmList(ctx)
		fenced = err == nil && slices.ContainsFunc(list.Alarms, func(alarm *pb.AlarmMember) bool {
			return alarm.GetAlarm() == pb.AlarmType_CORRUPT && api.IsFence(alarm.GetMemberID())
		})
		return err
	})
	return fenced
}
