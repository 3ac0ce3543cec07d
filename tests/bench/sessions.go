package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
)

// contendedLocks is the number of locks that the clients of lock-contended-100 share.
const contendedLocks = 10

// sessionRows returns the rows in which each client works with a lease of its own.
func sessionRows() (rows []row) {
	for _, r := range []struct {
		name, about string
		do          sessionCall
	}{
		{"lock", "a Lock and an Unlock of a free lock", lockOwn},
		{"lock-contended", "a Lock and an Unlock of one of ten locks", lockShared},
		{"election", "a Campaign without rivals, a Proclaim, a Leader and a Resign", leadOnce},
		{"time-to-live", "the time to live of a lease", askTimeToLive},
	} {
		load := closedLoop(withLease(r.do))
		rows = append(rows,
			row{name: r.name + "-100", about: r.about + ", 100 clients", clients: 100, connections: 20, load: load})
	}
	return rows
}

// sessionCall is one operation of a client that has a lease.
type sessionCall func(ctx context.Context, conn *grpc.ClientConn, lease int64) error

// withLease returns the operation of a client, which grants its lease in the first call.
func withLease(do sessionCall) func(*grpc.ClientConn, *rand.Rand) call {
	return func(conn *grpc.ClientConn, _ *rand.Rand) call {
		var lease int64
		return func(ctx context.Context) error {
			if lease == 0 {
				granted, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: leaseSeconds})
				if err != nil {
					return err
				}
				lease = granted.GetID()
			}
			return do(ctx, conn, lease)
		}
	}
}

func lockOwn(ctx context.Context, conn *grpc.ClientConn, lease int64) error {
	return lockAndUnlock(ctx, conn, fmt.Appendf(nil, "lock-%x", lease), lease)
}

func lockShared(ctx context.Context, conn *grpc.ClientConn, lease int64) error {
	return lockAndUnlock(ctx, conn, fmt.Appendf(nil, "lock-%d", rand.IntN(contendedLocks)), lease)
}

func lockAndUnlock(ctx context.Context, conn *grpc.ClientConn, name []byte, lease int64) error {
	locks := v3lockpb.NewLockClient(conn)
	held, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: name, Lease: lease})
	if err != nil {
		return err
	}
	_, err = locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.GetKey()})
	return err
}

func leadOnce(ctx context.Context, conn *grpc.ClientConn, lease int64) error {
	elections, name := v3electionpb.NewElectionClient(conn), fmt.Appendf(nil, "election-%x", lease)
	won, err := elections.Campaign(ctx, &v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: []byte("first")})
	if err != nil {
		return err
	}
	_, err = elections.Proclaim(ctx, &v3electionpb.ProclaimRequest{Leader: won.GetLeader(), Value: []byte("second")})
	if err != nil {
		return err
	}
	if _, err := elections.Leader(ctx, &v3electionpb.LeaderRequest{Name: name}); err != nil {
		return err
	}
	_, err = elections.Resign(ctx, &v3electionpb.ResignRequest{Leader: won.GetLeader()})
	return err
}

func askTimeToLive(ctx context.Context, conn *grpc.ClientConn, lease int64) error {
	left, err := pb.NewLeaseClient(conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
	if err == nil && left.GetTTL() <= 0 {
		return errLost
	}
	return err
}
