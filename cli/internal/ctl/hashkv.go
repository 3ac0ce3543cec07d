package ctl

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/config"
)

const hashAdvice = "--cluster would show the hash of one member for several. " +
	"In the split system, leave it out, and give --endpoints the --listen-admin-urls of the consensus nodes, " +
	"such as http://consensus-1:2381 in Compose's network"

// checkHashKV returns an error if the command is "endpoint hashkv --cluster", and the client URLs of the members do not
// each lead to their own member. Equal hashes would then prove nothing. It returns further arguments for etcdctl.
func checkHashKV(ctx context.Context, src config.Source) (args []string, err error) {
	var c connection
	f := pflag.NewFlagSet("endpoint hashkv", pflag.ContinueOnError)
	f.Bool("debug", false, "")
	f.Int64("rev", 0, "")
	cluster := f.Bool("cluster", false, "")
	if !c.parse(f, src, "endpoint", "hashkv") || !*cluster || len(f.Arg(1)) < len("ha") { // "h" also starts "health"
		return nil, nil
	}
	if args, err = c.completeLogin(); err != nil {
		return nil, err
	}
	members := c.listMembers(ctx)
	owners := map[string]*pb.Member{}
	for _, m := range members {
		for _, url := range m.GetClientURLs() {
			if other := owners[url]; other != nil && other != m {
				return nil, fmt.Errorf("members %q and %q both advertise %q, so %s", other.GetName(), m.GetName(), url, hashAdvice)
			}
			owners[url] = m
		}
	}
	for _, m := range members {
		for _, url := range m.GetClientURLs() {
			if id, known := c.memberAt(ctx, url); known && id != m.GetID() {
				return nil, fmt.Errorf("member %q advertises %q, where member %x answers, so %s", m.GetName(), url, id, hashAdvice)
			}
		}
	}
	return args, nil
}

// listMembers returns the members. It ignores errors, which etcdctl meets too and explains.
func (c *connection) listMembers(ctx context.Context) []*pb.Member {
	client, err := c.connect(c.client.Endpoints...)
	if err != nil {
		return nil
	}
	defer func() { _ = client.Close() }() // no call is in progress
	ctx, cancel := context.WithTimeout(ctx, c.requestTimeout)
	defer cancel()
	list, err := client.MemberList(ctx)
	if err != nil {
		return nil
	}
	return list.Members
}

// memberAt returns the ID of the member that answers at a URL, if one does.
func (c *connection) memberAt(ctx context.Context, url string) (id uint64, known bool) {
	client, err := c.connect(url)
	if err != nil {
		return 0, false
	}
	defer func() { _ = client.Close() }() // no call is in progress
	ctx, cancel := context.WithTimeout(ctx, c.requestTimeout)
	defer cancel()
	// Unlike the client's own method, this call does not wait for a member that is down.
	response, err := pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	return response.GetHeader().GetMemberId(), err == nil
}
