package server

import (
	"context"
	"errors"
	"io"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/lease-service/internal/decider"
	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

const (
	// parkedFor is how long a keepalive waits before the proxy is asked to retry.
	parkedFor = timing.T / 2
	// answerBytes is the size charged for one response in a batch.
	answerBytes = 32
)

func sendQueueLimits() flowcontrol.Limits {
	return flowcontrol.Limits{QueueItems: 1 << 16, QueueBytes: 4 << 20, BatchItems: 4096, BatchBytes: 256 << 10}
}

// errSlow ends a stream whose proxy does not read its responses.
var errSlow = status.Error(codes.ResourceExhausted, "lease-service: too many unread responses on this stream")

// stream is one proxy's KeepAlives stream.
type stream struct {
	sendQueue *flowcontrol.Lane[*leasev1.KeepAliveAnswer]
	// fail ends the stream. It may be called more than once.
	fail context.CancelCauseFunc
}

func (st *stream) put(answer *leasev1.KeepAliveAnswer) {
	if err := st.sendQueue.Put(answer); errors.Is(err, flowcontrol.ErrFull) {
		st.fail(errSlow)
	}
}

// question is one request from a proxy: a keepalive, or a request to block or resume the renewals of a lease
// for a client's revoke.
type question struct {
	to     *stream
	answer *leasev1.KeepAliveAnswer
	lease  int64
	ask    leasev1.Ask
	ticket uint64
	revoke time.Duration // with ASK_STOP, how long the revoke may still succeed
	span   trace.Span    // nil if the keepalive is not traced
	// arrived was read from the clock after the request arrived.
	arrived time.Duration
	// until is when the request stops waiting and the proxy is asked to retry. after is the lease sequence
	// that must be applied before the request is reconsidered.
	until time.Duration
	after uint64
	// place is the request's position in the read that checks whether its lease exists.
	place int
}

// batches is the transport of a KeepAlives stream. Recv returns once the handler has returned.
type batches interface {
	Context() context.Context
	Recv() (*leasev1.KeepAliveBatch, error)
	Send(answers *leasev1.KeepAliveAnswers) error
}

// KeepAlives serves one proxy's stream, with batching and credit-based flow control both ways.
func (s *Service) KeepAlives(grpc leasev1.Keeper_KeepAlivesServer) error {
	return s.serve(grpc, pathOf(grpc.Context()))
}

func (s *Service) serve(grpc batches, via path) error {
	ctx, cancel := context.WithCancelCause(grpc.Context())
	defer cancel(nil)
	st := &stream{
		sendQueue: flowcontrol.NewLane(sendQueueLimits(), func(*leasev1.KeepAliveAnswer) int { return answerBytes }),
		fail:      cancel,
	}
	defer st.sendQueue.Close()
	defer s.measureStream(st)()
	// Recv returns once the handler has returned, so there is no need to wait for this goroutine.
	go s.receive(grpc, via, st)
	for {
		batch, err := st.sendQueue.Next(ctx)
		switch {
		case errors.Is(err, flowcontrol.ErrClosed):
			return nil
		case err != nil:
			if cause := context.Cause(ctx); errors.Is(cause, errSlow) || errors.Is(cause, errOtherProcess) {
				return cause
			}
			return status.FromContextError(err).Err()
		}
		if err := grpc.Send(&leasev1.KeepAliveAnswers{Taken: batch.Taken, Answers: batch.Items}); err != nil {
			return err
		}
	}
}

func (s *Service) receive(grpc batches, via path, st *stream) {
	for {
		batch, err := grpc.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) {
				st.sendQueue.Close()
			} else {
				st.fail(err)
			}
			return
		}
		now := s.cfg.Clock.Now()
		if err := s.admit(now, via, batch.GetIncarnation()); err != nil {
			st.fail(err)
			return
		}
		st.sendQueue.Taken(batch.GetTaken())
		if len(batch.GetKeepAlives()) > 0 {
			st.sendQueue.Received()
			s.keepAlives(now, st, batch.GetKeepAlives())
		}
	}
}

// keepAlives answers a batch that arrived by now.
func (s *Service) keepAlives(now time.Duration, st *stream, batch []*leasev1.KeepAlive) {
	answers := make([]leasev1.KeepAliveAnswer, len(batch))
	questions := make([]question, 0, len(batch))
	auth, until := s.authVersion(), now+s.wait(parkedFor)
	s.mu.Lock()
	over := false
	for i, keepAlive := range batch {
		answers[i].Id = keepAlive.GetId()
		questions = append(questions, question{
			to: st, answer: &answers[i], lease: keepAlive.GetLease(), ask: keepAlive.GetAsk(), ticket: keepAlive.GetTicket(),
			revoke: time.Duration(keepAlive.GetRevokeMs()) * time.Millisecond, span: s.keepAliveSpan(keepAlive),
			arrived: now, until: until,
		})
		over = over || keepAlive.GetAsk() == leasev1.Ask_ASK_RESUME
		if from := api.AuthVersion(keepAlive.GetCheckFrom()); from != 0 && auth >= from && auth.Enabled() {
			answers[i].Outcome, answers[i].AuthVersion = leasev1.Outcome_OUTCOME_UNAVAILABLE, uint64(auth)
			continue
		}
		s.considerLocked(now, &questions[i])
	}
	if !s.core.Holds(s.cfg.Clock.Now()) {
		for i := range questions {
			questions[i].doubt()
		}
	}
	s.wakeLocked()
	if over || s.core.Clearing() {
		await.Notify(s.tickNow) // a renewal block or a checkpoint needs clearing
	}
	s.mu.Unlock()
	for i := range questions {
		if questions[i].answer.GetOutcome() != leasev1.Outcome_OUTCOME_UNSPECIFIED {
			s.reply(&questions[i])
		}
	}
}

// authVersion returns the highest auth version that a node reports.
func (s *Service) authVersion() (version api.AuthVersion) {
	state, _ := s.cfg.Nodes.State()
	for _, report := range state.Reports {
		version = max(version, api.AuthVersion(report.GetAuthVersion()))
	}
	return version
}

// considerLocked fills in the response or queues the request. The caller holds the lock.
func (s *Service) considerLocked(now time.Duration, q *question) {
	verdict, outcome := s.askLocked(now, q)
	answer := q.answer
	answer.Revision = s.revision
	switch verdict {
	case decider.Known:
		answer.Outcome = outcome
	case decider.NotOwner:
		answer.Outcome, answer.LeaseMembership = leasev1.Outcome_OUTCOME_NOT_OWNER, s.core.LeaseMembership()
	case decider.Unknown:
		if len(s.existenceChecks) >= s.waitingMax {
			answer.Outcome = leasev1.Outcome_OUTCOME_UNAVAILABLE
			return
		}
		s.existenceChecks = append(s.existenceChecks, q.copy())
		await.Notify(s.readNow)
	case decider.Wait:
		if s.left.Load() || len(s.parked) >= s.waitingMax || now >= q.until {
			answer.Outcome = leasev1.Outcome_OUTCOME_UNAVAILABLE
			return
		}
		s.parked = append(s.parked, q.copy())
	}
}

// askLocked passes a request to the core. The caller holds the lock.
func (s *Service) askLocked(now time.Duration, q *question) (decider.Verdict, leasev1.Outcome) {
	switch q.ask {
	case leasev1.Ask_ASK_STOP:
		verdict, err := s.core.Stop(now, q.lease, q.ticket, q.revoke)
		if err != nil {
			// Logging is enough: the proxy retries, and eventually revokes without a block.
			s.cfg.Logger.Warn("lease revoke delayed", "lease", q.lease, "error", err)
		}
		lease, _ := s.core.Lease(q.lease)
		q.answer.Epoch, q.answer.GrantedSequence = s.core.Epoch(), lease.Granted
		return verdict, leasev1.Outcome_OUTCOME_DONE
	case leasev1.Ask_ASK_RESUME:
		s.core.Over(now, q.lease, q.ticket)
		return decider.Known, leasev1.Outcome_OUTCOME_DONE
	case leasev1.Ask_ASK_UNSPECIFIED:
	}
	verdict, ttl := s.core.KeepAlive(now, q.arrived, q.lease)
	q.answer.TtlS = ttl
	return verdict, leasev1.Outcome_OUTCOME_RENEWED
}

// copy returns a copy of a request to be queued, with its own response, so that it does not refer
// to the batch's memory.
func (q *question) copy() *question {
	own := *q
	own.answer = &leasev1.KeepAliveAnswer{Id: q.answer.GetId()}
	return &own
}

// doubt turns a successful response into OUTCOME_UNAVAILABLE. It is called if the permission to acknowledge
// keepalives ended while the response was computed, which can happen because the process may be paused at any
// point.
func (q *question) doubt() {
	switch outcome := q.answer.GetOutcome(); {
	case outcome == leasev1.Outcome_OUTCOME_RENEWED, // also a renewal block, which a new owner would not have:
		outcome == leasev1.Outcome_OUTCOME_DONE && q.ask == leasev1.Ask_ASK_STOP:
		q.answer.Outcome, q.answer.TtlS = leasev1.Outcome_OUTCOME_UNAVAILABLE, 0
	}
}

// revisitLocked reconsiders the parked keepalives. The caller holds the lock. The clock is read
// here because a reading from before the lock could precede a keepalive parked in the meantime.
func (s *Service) revisitLocked() {
	if len(s.parked) == 0 {
		return
	}
	now := s.cfg.Clock.Now()
	waiting := s.parked
	s.parked = make([]*question, 0, len(waiting))
	s.revisited = s.core.Epoch()
	var answered []*question
	position, _ := s.core.Sequence()
	for _, q := range waiting {
		switch {
		case s.left.Load() || now >= q.until:
			q.answer.Outcome, q.answer.Revision = leasev1.Outcome_OUTCOME_UNAVAILABLE, s.revision
		case q.after > position:
			s.parked = append(s.parked, q)
			continue
		default:
			s.considerLocked(now, q)
		}
		if q.answer.GetOutcome() != leasev1.Outcome_OUTCOME_UNSPECIFIED {
			answered = append(answered, q)
		}
	}
	held := s.core.Holds(s.cfg.Clock.Now())
	for _, q := range answered {
		if !held {
			q.doubt()
		}
		s.reply(q)
	}
}

// reply sends a response without blocking.
func (s *Service) reply(q *question) {
	s.cfg.Metrics.keepAlive(q.answer.GetOutcome())
	if q.span != nil {
		q.span.SetAttributes(attribute.String("holdfast.lease.outcome", q.answer.GetOutcome().String()))
		q.span.End()
	}
	q.to.put(q.answer)
}

// keepAliveSpan starts the span of a traced keepalive. It returns nil for an untraced one.
func (s *Service) keepAliveSpan(keepAlive *leasev1.KeepAlive) trace.Span {
	if len(keepAlive.GetSpanContext()) == 0 {
		return nil
	}
	parent := telemetry.DecodeSpanContext(keepAlive.GetSpanContext())
	if !parent.IsSampled() {
		return nil
	}
	ctx := trace.ContextWithRemoteSpanContext(context.Background(), parent)
	attributes := trace.WithAttributes(attribute.Int64("holdfast.lease.id", keepAlive.GetLease()))
	name := "keepalive"
	if keepAlive.GetAsk() == leasev1.Ask_ASK_STOP {
		name = "stop keepalives"
	}
	_, span := s.cfg.Tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), attributes) //nolint:spancheck // reply ends it
	return span                                                                                    //nolint:spancheck // as above
}
