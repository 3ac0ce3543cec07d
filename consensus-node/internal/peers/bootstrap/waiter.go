package bootstrap

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// quietPeriod exceeds the longest pause between a member's attempts to connect to another, plus one attempt.
const quietPeriod = timing.T * 3 / 2

var errNotMember = status.Error(codes.Unavailable, "this process is waiting to join a cluster")

// waiter answers on the peer and metrics URLs while the process is not a member.
type waiter struct {
	peerv1.UnsafeMembershipServer
	timing  timing.Model
	self    atomic.Pointer[peerv1.InspectResponse]
	reason  atomic.Pointer[string]
	dialled atomic.Pointer[time.Time] // when a member last tried to connect, or listening began
	// remember, if set, receives the peer URLs with which a member names itself, before the member gets its answer.
	remember atomic.Pointer[func(urls []string)]
}

// Inspect implements peerv1.MembershipServer.
func (w *waiter) Inspect(_ context.Context, request *peerv1.InspectRequest) (*peerv1.InspectResponse, error) {
	if urls := request.GetPeerUrls(); len(urls) > 0 {
		w.contacted(urls)
	}
	if self := w.self.Load(); self != nil {
		return self, nil
	}
	return nil, errNotMember
}

// Reconcile implements peerv1.MembershipServer.
func (*waiter) Reconcile(context.Context, *peerv1.ReconcileRequest) (*peerv1.ReconcileResponse, error) {
	return nil, errNotMember
}

// refuse answers all other calls. Unimplemented would make the caller take this process for another program.
func (w *waiter) refuse(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); method == peerv1.Peer_Identify_FullMethodName {
		request := &peerv1.IdentifyRequest{}
		_ = stream.RecvMsg(request) // a caller without URLs counts too
		w.contacted(request.GetHello().GetPeerUrls())
	}
	return errNotMember
}

// contacted records a call from a member. Older releases send no URLs.
func (w *waiter) contacted(urls []string) {
	w.dialled.Store(new(time.Now()))
	if remember := w.remember.Load(); remember != nil {
		(*remember)(urls)
	}
}

func (w *waiter) quiet() bool { return time.Since(*w.dialled.Load()) > w.timing.Of(quietPeriod) }

// routes lets liveness probes pass, and gives readiness probes the reason for the wait.
func (w *waiter) routes(metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", health.Handler(func() error { return errors.New("waiting to join a cluster: " + *w.reason.Load()) }))
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	if metrics != nil {
		mux.Handle("GET /metrics", metrics)
	}
	return mux
}

// listen serves a waiter until stop is called.
func (d discovery) listen(ctx context.Context) (_ *waiter, stop func(), _ error) {
	ports := d.client.Network
	if ports == nil {
		ports = network.New(d.log)
	}
	peerListeners, err := ports.ListenPeers(ctx, d.Auto.ListenURLs)
	if err != nil {
		return nil, nil, err
	}
	w := &waiter{timing: d.client.Timing}
	w.reason.Store(new("asking the listed members"))
	w.dialled.Store(new(time.Now()))
	peer := ports.Serve(grpcserver.Config{
		Logger: d.log, Internal: true, GraceMax: time.Millisecond, Options: []grpc.ServerOption{grpc.UnknownServiceHandler(w.refuse)},
	}, peerListeners...)
	peerv1.RegisterMembershipServer(peer, w)
	metricsListeners, err := ports.ListenMetrics(ctx, d.Auto.MetricsURLs)
	if err != nil {
		peer.CloseUnused()
		return nil, nil, err
	}
	metrics := ports.Serve(grpcserver.Config{Logger: d.log, GraceMax: time.Millisecond, HTTP: w.routes(d.Auto.Metrics)}, metricsListeners...)
	var serving sync.WaitGroup
	for _, server := range []*grpcserver.Server{peer, metrics} {
		serving.Go(func() {
			if err := server.Serve(); err != nil {
				d.log.Error("a listener failed while waiting to join a cluster", "error", err)
			}
		})
	}
	return w, func() { peer.Stop(ctx); metrics.Stop(ctx); serving.Wait() }, nil
}

// await repeats decide until it returns no reason to wait, and serves a waiter meanwhile. If self is set, the waiter
// answers as that process, which shows whether the member's listed URLs lead here. message is the text of the log lines.
func (d discovery) await(ctx context.Context, self *peers.Identity, message string, decide func(context.Context) (wait string, _ error)) error {
	w, stop, err := d.listen(ctx)
	if err != nil {
		return err
	}
	defer stop()
	if self != nil {
		w.self.Store(&peerv1.InspectResponse{Ticket: self.RunID, MemberId: self.MemberID, Generation: self.Generation})
	}
	return w.await(ctx, peers.Waiting{Log: d.log, Message: message}, decide)
}

// await repeats decide until it fails or returns no reason to wait. Readiness probes get the latest reason.
func (w *waiter) await(ctx context.Context, waiting peers.Waiting, decide func(context.Context) (wait string, _ error)) error {
	for {
		wait, err := decide(ctx)
		if err != nil || wait == "" {
			return err
		}
		w.reason.Store(&wait)
		if err := clock.Pause(ctx, waiting.Note(wait)); err != nil {
			return err
		}
	}
}
