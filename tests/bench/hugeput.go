package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// hugePutRow returns the row for the request limit that some applications prescribe.
func hugePutRow() row {
	const limit = 100 << 20
	raised := fmt.Sprint("--max-request-bytes=", limit)
	return row{
		name: "put-huge", about: "puts of 100 MiB, one client", clients: 1, connections: 1, place: atLeader, steps: whole,
		args: []string{raised, "--quota-backend-bytes=8589934592"}, proxyArgs: func(string) []string { return []string{raised} },
		threeOnly: true, onRequest: true,
		load: closedLoop(func(conn *grpc.ClientConn, random *rand.Rand) call {
			put := &pb.PutRequest{Key: []byte("huge"), Value: value(random, limit-100)}
			return func(ctx context.Context) error {
				_, err := pb.NewKVClient(conn).Put(ctx, put)
				return err
			}
		}),
	}
}
