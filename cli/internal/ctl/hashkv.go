package ctl

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/config"
)

const hashAdvice = "--cluster would show the hash of one member for several. " +
	"In the split system, leave it out, and give --endpoints the --listen-admin-urls of the consensus nodes, " +
	"such as http://consensus-1:2381 in Compose's network"

// checkHashKV returns an error if the command is "endpoint hashkv --cluster", and the client URLs of the members do not
// each lead to their own member. Equal hashes would then prove nothing.
func checkHashKV(ctx context.Context, src config.Source) error {
	var c connection
	f := newFlags()
	f.Bool("debug", false, "")
	f.Int64("rev", 0, "")
	cluster := f.Bool("cluster", false, "")
	if !c.parse(f, src, "endpoint", "hashkv") || !*cluster || len(f.Arg(1)) < len("ha") { // "h" also starts "health"
		return nil
	}
	if err := c.completeLogin(ctx); err != nil {
		return err
	}
	members, _ := c.members(ctx) // etcdctl meets an error too, and explains it
	owners := map[string]*pb.Member{}
	for _, m := range members {
		for _, url := range m.GetClientURLs() {
			if other := owners[url]; other != nil && other != m {
				return fmt.Errorf("members %q and %q both advertise %q, so %s",
					other.GetName(), m.GetName(), url, hashAdvice)
			}
			owners[url] = m
		}
	}
	for _, m := range members {
		for _, url := range m.GetClientURLs() {
			if id, known := c.memberAt(ctx, url); known && id != m.GetID() {
				return fmt.Errorf("member %q advertises %q, where member %x answers, so %s",
					m.GetName(), url, id, hashAdvice)
			}
		}
	}
	return nil
}

// memberAt returns the ID of the member that answers at a URL, if one does.
func (c *connection) memberAt(ctx context.Context, url string) (id uint64, known bool) {
	err := c.call(ctx, []string{url}, func(ctx context.Context, client *clientv3.Client) error {
		// Unlike the client's own method, this call does not wait for a member that is down.
		response, err := pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
		id = response.GetHeader().GetMemberId()
		return err
	})
	return id, err == nil
}
