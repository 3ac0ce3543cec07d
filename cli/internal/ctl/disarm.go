package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/internal/fenceid"
	"github.com/holdfastdb/holdfast/services/config"
)

const fenceWarning = "holdfast: warning: this lifts the fence of a live migration or a promoted standby. " +
	"If the other cluster is in use, both will accept writes. " +
	`"holdfast migrate status" shows that, and "holdfast migrate abort" lifts a fence safely.`

// checkDisarm warns if the command is "alarm disarm" and would lift a fence. On a terminal it also asks, and returns an
// error if the user declines. It returns further arguments for etcdctl.
func checkDisarm(ctx context.Context, src config.Source, stderr io.Writer) (args []string, err error) {
	var c connection
	f := pflag.NewFlagSet("alarm disarm", pflag.ContinueOnError)
	f.Bool("debug", false, "")
	if !c.parse(f, src, "alarm", "disarm") {
		return nil, nil
	}
	if args, err = c.completeLogin(); err != nil {
		return nil, err
	}
	listing, cancel := context.WithTimeout(ctx, c.requestTimeout)
	defer cancel()
	if !c.fenced(listing) {
		return args, nil
	}
	fmt.Fprintln(stderr, fenceWarning)
	if confirmed, err := progress.Confirm(ctx, stderr, "Lift the fence?"); err == nil && !confirmed {
		return nil, errors.New("no alarm was disarmed")
	}
	return args, nil
}

// fenced reports whether the cluster lists a fence. It ignores errors, which etcdctl meets too and explains.
func (c *connection) fenced(ctx context.Context) bool {
	client, err := c.connect(c.client.Endpoints...)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }() // no call is in progress
	list, err := client.AlarmList(ctx)
	return err == nil && slices.ContainsFunc(list.Alarms, func(alarm *pb.AlarmMember) bool {
		return alarm.GetAlarm() == pb.AlarmType_CORRUPT && fenceid.Is(alarm.GetMemberID())
	})
}
