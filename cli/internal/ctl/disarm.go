package ctl

import (
	"context"
	"errors"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/config"
)

// checkDisarm returns an error if the command is "alarm disarm" and the cluster has a fence, which etcd or an earlier
// release would lift. etcd before 3.6 stops enforcing a fence even if only another alarm is disarmed.
func checkDisarm(ctx context.Context, src config.Source) error {
	var c connection
	f := newFlags()
	f.Bool("debug", false, "")
	if !c.parse(f, src, "alarm", "disarm") {
		return nil
	}
	if err := c.completeLogin(ctx); err != nil || !c.fenced(ctx) {
		return err
	}
	reason := strings.TrimPrefix(status.Convert(api.ErrDisarmsFence).Message(), "holdfast: ")
	return errors.New("no alarm was disarmed: " + reason)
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
