package ctl

import (
	"context"
	"fmt"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/cobrautl"
	"google.golang.org/grpc/connectivity"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// defrag is etcdctl's defrag command, with the same flags and output, but without a limit on the defragmentation.
//
// etcdctl has one timeout for connecting and for the call, so it either gives up on a large database or waits a long time
// for a member that is down. Here the timeout covers only the connection, and keepalive pings detect a member that
// goes silent later.
type defrag struct {
	connection
	cluster bool
}

// parseDefrag returns nil if etcdctl should run instead: for another command, for a --command-timeout, and for help
// and invalid settings, which etcdctl explains.
func parseDefrag(src config.Source) *defrag {
	d := &defrag{}
	f := newFlags()
	f.BoolVar(&d.cluster, "cluster", false, "")
	if !d.parse(f, src, "defrag") || len(f.Arg(0)) < len("def") || f.Changed("command-timeout") {
		return nil
	}
	return d
}

// run defragments the endpoints one at a time. It returns an error if any of them failed.
func (d *defrag) run(ctx context.Context, stdout, stderr io.Writer) error {
	if err := d.completeLogin(ctx); err != nil {
		return err
	}
	endpoints, failed := d.client.Endpoints, 0
	if d.cluster {
		members, err := d.members(ctx)
		if err != nil {
			return failure.Wrap(failure.Unavailable, "failed to fetch endpoints from etcd cluster member list", err)
		}
		endpoints = nil
		for _, m := range members {
			endpoints = append(endpoints, m.GetClientURLs()...)
		}
	}
	for _, endpoint := range endpoints {
		client, err := d.connect(endpoint)
		if err != nil { // a failed login has an exit code of its own
			cobrautl.ExitWithError(cobrautl.ExitBadConnection, err)
		}
		began := time.Now()
		if err = d.defragment(ctx, client); err == nil {
			_, _ = fmt.Fprintf(stdout, "Finished defragmenting etcd member[%s]. took %s\n", endpoint, time.Since(began))
		} else {
			_, _ = fmt.Fprintf(stderr, "Failed to defragment etcd member[%s]. took %s. (%v)\n", endpoint, time.Since(began), err)
			failed++
		}
		_ = client.Close() // no call is in progress
	}
	if failed > 0 {
		return failure.New(failure.Unavailable, fmt.Sprintf("the defragmentation failed at %d of %d endpoints", failed, len(endpoints)))
	}
	return nil
}

func (d *defrag) defragment(ctx context.Context, client *clientv3.Client) error {
	conn := client.ActiveConnection()
	connecting, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready && conn.WaitForStateChange(connecting, state); {
		state = conn.GetState()
	}
	if conn.GetState() == connectivity.Connecting {
		return fmt.Errorf("no response for %v", d.timeout)
	}
	// Unlike the client's own method, this call neither waits for a connection nor is repeated. After a failed
	// attempt to connect, it returns the cause.
	_, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
	return rpctypes.Error(err)
}
