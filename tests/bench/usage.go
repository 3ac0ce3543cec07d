package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// usageRows measure the cost of load attribution, which is on by default, and of the audit log.
func usageRows() []row {
	variant := func(name, base, about string, l load, args func(dir string) []string) row {
		return row{name: name, base: base, about: about, clients: 1000, connections: 100, load: l, proxyArgs: args, oursOnly: true, threeOnly: true}
	}
	flags := func(args ...string) func(string) []string { return func(string) []string { return args } }
	const off, forwarders = "--load-prefix-depth=0", "--trusted-forwarders=" + host
	puts, distinct := closedLoop(putAnyKey), closedLoop(rangeAsNewClient)
	return []row{
		variant("put-unattributed", "", "put-1000 without load attribution", puts, flags(off)),
		variant("put-attributed", "put-unattributed", "the same with load attribution", puts, nil),
		variant("put-audited", "put-unattributed", "the same with an audit log instead", puts, func(dir string) []string {
			return []string{off, "--audit-log", filepath.Join(dir, "audit.log")}
		}),
		variant("distinct-unattributed", "", "reads in which every prefix and client address is new, without load attribution", distinct, flags(off, forwarders)),
		variant("distinct-attributed", "distinct-unattributed", "the same with load attribution", distinct, flags(forwarders)),
	}
}

// argsOfProxy returns the row's flags for one process that serves clients.
func (r row) argsOfProxy(dir string) []string {
	if r.proxyArgs == nil {
		return nil
	}
	return r.proxyArgs(dir)
}

// rangeAsNewClient reads a missing key with a new prefix, as a forwarder would for a new client.
func rangeAsNewClient(conn *grpc.ClientConn, random *rand.Rand) call {
	kv := pb.NewKVClient(conn)
	return func(ctx context.Context) error {
		n := random.Uint32()
		ctx = metadata.AppendToOutgoingContext(ctx, "x-forwarded-for", fmt.Sprintf("2001:db8::%x:%x", n>>16, n&0xffff))
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: fmt.Appendf(nil, "/%x/key", n)})
		return err
	}
}
