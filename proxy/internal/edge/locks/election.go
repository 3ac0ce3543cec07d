package locks

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
)

// errNoLeaderKey has etcd's text.
var errNoLeaderKey = errors.New(`"leader" field must be provided`)

// unusedLease is the lease of a session that creates no key. With lease 0 the session would grant one.
const unusedLease = -1

type elections struct {
	v3electionpb.UnsafeElectionServer // a method without an implementation fails to compile
	api                               API
}

// Campaign waits until the lease leads the election.
func (e elections) Campaign(ctx context.Context, request *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	return withSession(ctx, e.api, request.GetLease(), func(session *concurrency.Session) (*v3electionpb.CampaignResponse, error) {
		election := concurrency.NewElection(session, string(request.GetName()))
		if err := election.Campaign(ctx, string(request.GetValue())); err != nil {
			return nil, err
		}
		// Election.Campaign waits only for the earlier keys to go. If this candidate's lease has ended
		// meanwhile, the next candidate has won too, so check that the key still exists.
		own, err := session.Client().Get(ctx, election.Key(), clientv3.WithKeysOnly())
		if err != nil {
			return nil, err
		}
		if len(own.Kvs) == 0 || own.Kvs[0].GetCreateRevision() != election.Rev() {
			return nil, concurrency.ErrSessionExpired
		}
		return &v3electionpb.CampaignResponse{Header: election.Header(), Leader: &v3electionpb.LeaderKey{
			Name: request.GetName(), Key: []byte(election.Key()), Rev: election.Rev(), Lease: int64(session.Lease()),
		}}, nil
	})
}

// Proclaim changes the leader's value.
func (e elections) Proclaim(ctx context.Context, request *v3electionpb.ProclaimRequest) (*v3electionpb.ProclaimResponse, error) {
	election, err := e.asLeader(ctx, request.GetLeader(), func(election *concurrency.Election) error {
		return election.Proclaim(ctx, string(request.GetValue()))
	})
	if err != nil {
		return nil, err
	}
	return &v3electionpb.ProclaimResponse{Header: election.Header()}, nil
}

// Resign gives up leadership. It also succeeds if the caller no longer leads.
func (e elections) Resign(ctx context.Context, request *v3electionpb.ResignRequest) (*v3electionpb.ResignResponse, error) {
	election, err := e.asLeader(ctx, request.GetLeader(), func(election *concurrency.Election) error { return election.Resign(ctx) })
	if err != nil {
		return nil, err
	}
	return &v3electionpb.ResignResponse{Header: election.Header()}, nil
}

// asLeader runs one step of the election that a campaign has won.
func (e elections) asLeader(ctx context.Context, key *v3electionpb.LeaderKey, step func(*concurrency.Election) error) (*concurrency.Election, error) {
	if key == nil {
		return nil, errNoLeaderKey
	}
	return withSession(ctx, e.api, key.GetLease(), func(session *concurrency.Session) (*concurrency.Election, error) {
		election := concurrency.ResumeElection(session, string(key.GetName()), string(key.GetKey()), key.GetRev())
		return election, step(election)
	})
}

// Leader returns the current leader's key and value.
func (e elections) Leader(ctx context.Context, request *v3electionpb.LeaderRequest) (*v3electionpb.LeaderResponse, error) {
	return withSession(ctx, e.api, unusedLease, func(session *concurrency.Session) (*v3electionpb.LeaderResponse, error) {
		leader, err := concurrency.NewElection(session, string(request.GetName())).Leader(ctx)
		if err != nil {
			return nil, err
		}
		return &v3electionpb.LeaderResponse{Header: leader.Header, Kv: leader.Kvs[0]}, nil
	})
}

// Observe streams the leader and each new value. As in etcd, the stream ends without an error if clientv3's
// Observe fails, for example for lack of permission.
func (e elections) Observe(request *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	_, err := withSession(ctx, e.api, unusedLease, func(session *concurrency.Session) (any, error) {
		for leader := range concurrency.NewElection(session, string(request.GetName())).Observe(ctx) {
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: leader.Header, Kv: leader.Kvs[0]}); err != nil {
				return nil, err
			}
		}
		return nil, ctx.Err()
	})
	return err
}
