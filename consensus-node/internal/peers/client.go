// Package peers connects a member to its peers, the other members of its cluster. The Raft messages
// themselves travel through package transport; this package decides where they go, makes all other
// calls between members, and checks that each peer is the member that it should be.
//
//   - [Client] makes the calls. One of them is Inspect, which asks the process at a peer URL for
//     its cluster, its member ID and its leader.
//   - [Tracker] keeps the transport's peers equal to the member list, and detects this member's
//     removal. It also uses [Addresses], the URLs that members announce for themselves, because the
//     list can be out of date.
//   - [MembershipReconciler] asks the leader to change this member's own entry in the list, under
//     --auto-membership.
//   - [HashChecker] compares this member's running hash, which covers the log entries that it has
//     applied, with each peer's. It stops this member if the majority differs from it.
//   - [Prober] calls Inspect at the peer URLs to which Raft has no connection, such as those of
//     absent members. It reports other clusters there, and stops this process if another one
//     answers as this member, or if this member has lost its data and begun a cluster of its own.
//   - [FounderCheck] stops an initial member that has started empty if a peer knows that it has run
//     before.
//   - [RestoreCheck] keeps a restored member away from peers that knew it before the restore.
//   - [Receiver] verifies the snapshots that the leader sends.
//
// A generation is the life of a cluster from one bootstrap, restore or --force-new-cluster to the
// next. Two generations can have the same cluster ID and member IDs, so the checks compare
// generations too. DESIGN.md has the rules.
package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/grpcclient"
)

// QueryTimeout limits a short call to another member, including the handshakes of its connection.
const QueryTimeout = 2 * timing.T

// Client calls the Consensus and Storage services of other members. These calls are rare, so each has its own
// connection.
type Client struct {
	// Network may be nil.
	Network *network.Network
	Timing  timing.Model
	// RoundTrip, if set, returns the one to the leader, which lengthens waits that Timing makes too short.
	RoundTrip func() time.Duration
	// Hello identifies this member. Only Ping and Alarm need it.
	Hello *consensusv1.Hello
	// PeerURLs are those of this process if it has a cluster's data. Inspect sends them.
	PeerURLs []string
	// Connected, if set, returns the URL at which Raft is connected to a member, or "".
	Connected func(id uint64) string

	proves bool
}

// URLsOf returns the URLs at which to call a member: the one at which it is known to answer, or else the listed ones.
func (c Client) URLsOf(m member.Member) []string {
	if c.Connected != nil {
		if url := c.Connected(m.ID); url != "" {
			return []string{url}
		}
	}
	return m.PeerURLs
}

// Within returns a context that ends after the wait.
func (c Client) Within(ctx context.Context, wait timing.Wait) (context.Context, context.CancelFunc) {
	if c.RoundTrip != nil {
		c.Timing.RoundTrip = c.RoundTrip()
	}
	return context.WithTimeout(ctx, c.Timing.Of(wait))
}

// proving returns a client whose calls prove that this process belongs to the cluster. Only the members' URLs may
// get those.
func (c Client) proving() Client {
	c.proves = true
	return c
}

// invoke runs call with a Consensus client on a new connection.
func (c Client) invoke[T any](peerURLs []string, call func(consensusv1.ConsensusClient) (T, error)) (T, error) {
	return c.dial(peerURLs, func(conn grpc.ClientConnInterface) (T, error) {
		return call(consensusv1.NewConsensusClient(conn))
	})
}

// dial runs call on a new connection. Closing the connection ends any stream that call opened.
func (c Client) dial[T any](peerURLs []string, call func(grpc.ClientConnInterface) (T, error)) (none T, _ error) {
	if len(peerURLs) == 0 {
		return none, errors.New("no peer URL is known for the member to call")
	}
	dial := c.Network.Dial
	if c.proves {
		dial = c.Network.DialWithProof
	}
	conn, err := dial(grpcclient.Config{Timing: c.Timing}, peerURLs...)
	if err != nil {
		return none, err
	}
	defer func() { _ = conn.Close() }()
	return call(conn)
}

// AskAll calls ask for all targets concurrently, and returns the results in the order of the targets.
func AskAll[Target, Result any](targets []Target, ask func(Target) Result) []Result {
	results := make([]Result, len(targets))
	var calls sync.WaitGroup
	for i, target := range targets {
		calls.Go(func() { results[i] = ask(target) })
	}
	calls.Wait()
	return results
}

// Ping returns an error unless the member answers at its URLs. It takes at most QueryTimeout.
func (c Client) Ping(ctx context.Context, to member.Member) error {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	who, err := c.dial(c.URLsOf(to), func(conn grpc.ClientConnInterface) (*peerv1.IdentifyResponse, error) {
		return peerv1.NewPeerClient(conn).Identify(ctx, &peerv1.IdentifyRequest{})
	})
	if err == nil && (who.GetClusterId() != c.Hello.GetClusterId() || who.GetMemberId() != to.ID) {
		return status.Errorf(codes.FailedPrecondition,
			"its address is that of member %x of cluster %x", who.GetMemberId(), who.GetClusterId())
	}
	return err
}

// StorageState returns a member's state for automatic defragmentation. It takes at most QueryTimeout.
func (c Client) StorageState(ctx context.Context, of member.Member) (*peerv1.StorageState, error) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	return c.proving().dial(c.URLsOf(of), func(conn grpc.ClientConnInterface) (*peerv1.StorageState, error) {
		return peerv1.NewStorageClient(conn).State(ctx, &peerv1.StorageStateRequest{})
	})
}

// TableSums returns a member's checksums of its users, roles and leases.
func (c Client) TableSums(ctx context.Context, of member.Member) (*statusv1.TableSums, error) {
	c = c.proving()
	description, err := c.dial(c.URLsOf(of), func(conn grpc.ClientConnInterface) (*statusv1.DescribeResponse, error) {
		return statusv1.NewNodeClient(conn).Describe(ctx, &statusv1.DescribeRequest{TableSums: true})
	})
	return description.GetTableSums(), err
}

// Topology returns the cluster as the member at peerURL sees it. It takes at most QueryTimeout.
func (c Client) Topology(ctx context.Context, peerURL string) (*consensusv1.Topology, error) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	return c.invoke([]string{peerURL}, func(client consensusv1.ConsensusClient) (*consensusv1.Topology, error) {
		stream, err := client.Join(ctx)
		if err != nil {
			return nil, err
		}
		if err := stream.Send(&consensusv1.Announcement{}); err != nil {
			return nil, err
		}
		return stream.Recv()
	})
}

// Topologies queries all URLs concurrently and returns the replies by URL, ignoring failures.
func (c Client) Topologies(ctx context.Context, peerURLs []string) map[string]*consensusv1.Topology {
	results := AskAll(peerURLs, func(url string) *consensusv1.Topology {
		topology, _ := c.Topology(ctx, url) // nil on failure
		return topology
	})
	replies := map[string]*consensusv1.Topology{}
	for i, topology := range results {
		if topology != nil {
			replies[peerURLs[i]] = topology
		}
	}
	return replies
}

// SetMember asks the leader to record a member's name and client URLs.
func (c Client) SetMember(ctx context.Context, leader member.Member, m *consensusv1.Member) error {
	_, err := c.proving().invoke(c.URLsOf(leader), func(client consensusv1.ConsensusClient) (any, error) {
		return client.SetMember(ctx, m)
	})
	return err
}

// Forward passes a client's call to the leader and returns the answer unchanged.
func (c Client) Forward(ctx context.Context, leader member.Member, call *consensusv1.Call) (*consensusv1.Answer, error) {
	return c.proving().invoke(c.URLsOf(leader), func(client consensusv1.ConsensusClient) (*consensusv1.Answer, error) {
		return client.Single(ctx, call)
	})
}

// newCall returns a call that Holdfast makes on its own behalf.
func newCall(method consensusv1.Method, request proto.Message) (*consensusv1.Call, error) {
	data, err := proto.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encoding a call: %w", err)
	}
	return &consensusv1.Call{Id: 1, Method: method, Request: data, Credentials: api.InternalCredentials()}, nil
}

// HashKV returns a member's hash at a revision, once it has applied minRevision. That needs no proof, so it works
// before this member serves its peer URLs.
func (c Client) HashKV(ctx context.Context, of member.Member, revision, minRevision int64) (*pb.HashKVResponse, error) {
	call, err := newCall(consensusv1.Method_METHOD_HASH_KV, &pb.HashKVRequest{Revision: revision})
	if err != nil {
		return nil, err
	}
	call.MinRevision = minRevision
	answer, err := c.invoke(c.URLsOf(of), func(client consensusv1.ConsensusClient) (*consensusv1.Answer, error) {
		return client.Single(ctx, call)
	})
	if err = cmp.Or(err, status.Error(codes.Code(answer.GetCode()), answer.GetMessage())); err != nil {
		return nil, err
	}
	hash := &pb.HashKVResponse{}
	if err := proto.Unmarshal(answer.GetResponse(), hash); err != nil {
		return nil, status.Errorf(codes.Internal, "its response cannot be decoded: %v", err)
	}
	return hash, nil
}

// Alarm passes a request for an alarm to the leader, as a proxy does.
func (c Client) Alarm(ctx context.Context, to member.Member, request *pb.AlarmRequest) error {
	_, err := c.callAsProxy(ctx, to, consensusv1.Method_METHOD_ALARM, request)
	return err
}

// Status returns a member's response to etcd's Status. It takes at most QueryTimeout.
func (c Client) Status(ctx context.Context, of member.Member) (*pb.StatusResponse, error) {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	answer, err := c.callAsProxy(ctx, of, consensusv1.Method_METHOD_STATUS, &pb.StatusRequest{})
	if err != nil {
		return nil, err
	}
	response := &pb.StatusResponse{}
	if err := proto.Unmarshal(answer.GetResponse(), response); err != nil {
		return nil, status.Errorf(codes.Internal, "its response cannot be decoded: %v", err)
	}
	return response, nil
}

// callAsProxy makes one call on a stream of calls. It returns the error in the answer too.
func (c Client) callAsProxy(
	ctx context.Context, to member.Member, method consensusv1.Method, request proto.Message,
) (*consensusv1.Answer, error) {
	call, err := newCall(method, request)
	if err != nil {
		return nil, err
	}
	return c.proving().invoke(c.URLsOf(to), func(client consensusv1.ConsensusClient) (*consensusv1.Answer, error) {
		stream, err := client.Calls(ctx)
		if err != nil {
			return nil, err
		}
		if err := stream.Send(&consensusv1.CallBatch{Hello: c.Hello, Calls: []*consensusv1.Call{call}}); err != nil {
			return nil, err
		}
		for {
			batch, err := stream.Recv()
			if err != nil {
				return nil, err
			}
			if hello := batch.GetHello(); hello != nil && hello.GetMemberId() != to.ID {
				return nil, status.Errorf(codes.FailedPrecondition, "its address is that of member %x", hello.GetMemberId())
			}
			if answers := batch.GetAnswers(); len(answers) > 0 {
				return answers[0], status.Error(codes.Code(answers[0].GetCode()), answers[0].GetMessage())
			}
		}
	})
}
