package migrate

import (
	"errors"
	"math/bits"
	"reflect"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// generations is a set of claim generations, or of their fences.
type generations uint64

func (g generations) fences() (all []fence) {
	for ; g != 0; g &= g - 1 {
		all = append(all, fenceOf(nil)+fence(bits.TrailingZeros64(uint64(g))))
	}
	return all
}

func only(f fence) generations { return 1 << (f & fenceMask) }

// world is a model of both sites.
type world struct {
	standby bool
	// generation is that of the target's claim, or 0 before the import.
	generation uint64
	purpose    migrationv1.Purpose
	// opened is set once the import has finished, and promotedByForce if a forced promotion did that.
	opened, promotedByForce bool
	// written is set once a client has written to the target, and expired once a lease has expired on it.
	written, expired bool
	// behind is set while the source has a write that the target lacks.
	behind               bool
	fences, targetFences generations
	// cutOff is set if no command reaches the source.
	cutOff bool
	// restored is set if the source no longer has the copied history, and refusal once the claim says so.
	restored, refusal bool
	// forced is set once a step that only --force allows has run.
	forced bool
}

func (w world) sourceWritable() bool { return w.fences == 0 }
func (w world) targetWritable() bool { return w.opened && w.targetFences == 0 }

// events returns the worlds that a client or a timer can make of this one.
func (w world) events() (next []world) {
	behind, written, expired := w, w, w
	behind.behind, written.written, expired.expired = true, true, true
	if w.sourceWritable() {
		next = append(next, behind)
	}
	if w.targetWritable() {
		next = append(next, written, expired)
	}
	return next
}

func (w world) target() *migrationv1.ImportResponse {
	response := &migrationv1.ImportResponse{Revision: 5, NowUnixMs: 100}
	if w.written || w.expired {
		response.Revision++
	}
	if w.generation == 0 {
		return response
	}
	claim := &migrationv1.Claim{Generation: w.generation, Token: w.generation, Purpose: w.purpose, Standby: w.standby}
	claim.SourceRefused = w.refusal
	response.State = &migrationv1.State{Claim: claim, StepUnixMs: 1}
	if w.opened {
		response.State.Finished = &migrationv1.Finished{Revision: 5}
	}
	if w.promotedByForce {
		response.State.Finished.ForcedAtRevision = 4
	}
	return response
}

var errChanged = errors.New("keys, leases or users have changed since the cutover")

// comparing holds the steps that notice a source with another history.
var comparing = []step{checkIdentity, checkHistory, copyChanges, compareKeys}

// apply runs the step in s.last, as the executor and the sites would.
func (w *world) apply(s *state) error {
	if w.restored && !w.cutOff && slices.Contains(comparing, s.last) {
		return follow.ErrDiverged
	}
	current := s.seen.GetClaim().GetGeneration() == w.generation && !w.opened
	switch s.last {
	case readSource, probeSource, readFences, raiseFence, liftEarlier, liftOwn, liftAll, checkOldPrimary, compareKeys:
		return w.applyToSource(s)
	case readTarget, awaitTarget:
		s.target, s.targetAlarms = w.target(), w.targetFences.fences()
	case claimToFollow, releaseClaim, recordRefusal, forceTarget, claimToCutOver, claimToCancel, claimToReopen:
		return w.claim(s)
	case copyChanges:
		if !w.cutOff {
			w.lift(s)
		}
		return errDisplaced // the step lasts until then; see blocked
	case copyLast:
		if !current {
			return errDisplaced
		}
		w.behind = false
	case openTarget:
		if s.openSent = true; !current {
			return errDisplaced
		}
		w.opened = true
	case fenceTarget:
		w.targetFences |= only(s.own)
	case checkOnlyExpiry:
		if w.written || w.behind {
			return errChanged
		}
	case awaitTurn:
		if !current {
			return errDisplaced
		}
	case relayLeases:
		if !w.opened {
			return errDisplaced
		}
	default:
	}
	return nil
}

func (w *world) applyToSource(s *state) error {
	if w.cutOff {
		s.source = nil
		return errSilent
	}
	switch s.last {
	case readSource, probeSource:
		s.source = &pb.ResponseHeader{}
		if w.behind {
			s.source.Revision++
		}
	case readFences:
		s.alarms, s.fenced = w.fences.fences(), !w.sourceWritable()
	case raiseFence:
		w.fences |= only(s.own)
	case liftEarlier, liftOwn, liftAll:
		w.forced = w.forced || s.last == liftAll && s.force
		w.lift(s)
		s.alarms = w.fences.fences()
	default:
	}
	return nil
}

func (w *world) lift(s *state) {
	for _, f := range w.fences.fences() {
		if s.lifts(f) {
			w.fences &^= only(f)
		}
	}
}

// claim follows the rules of consensus-node/internal/state/migration.
func (w *world) claim(s *state) error {
	seen := s.seen
	if s.last == forceTarget {
		seen = s.target.GetState()
	}
	seizes := s.last == claimToCutOver || s.last == claimToCancel || s.last == claimToReopen
	switch {
	case !seizes && (seen.GetClaim().GetGeneration() != w.generation || w.opened):
		if s.last == releaseClaim || s.last == recordRefusal {
			return nil
		}
		return errDisplaced
	case seizes && w.generation == 0:
		return errors.New("it has no record of a migration")
	case w.opened && s.last != claimToReopen:
		return errFinished
	case w.promotedByForce || w.written || w.expired:
		return errChanged
	}
	w.generation++
	w.refusal = s.last == recordRefusal || w.refusal && s.last != claimToFollow
	w.purpose = map[step]migrationv1.Purpose{
		claimToFollow: migrationv1.Purpose_PURPOSE_FOLLOW, claimToCutOver: migrationv1.Purpose_PURPOSE_CUTOVER,
	}[s.last]
	w.opened = s.last == forceTarget
	w.promotedByForce = w.opened
	w.forced = w.forced || w.opened && s.force
	if s.last != releaseClaim && s.last != recordRefusal {
		s.target = w.target()
	}
	return nil
}

// begin returns a command, such as "standby promote --force", before its first decision.
func begin(line string) state {
	name, force := strings.CutSuffix(line, " --force")
	o := &options{from: &connect.Flags{Endpoints: []string{"source"}}, to: &connect.Flags{}, force: force}
	o.standby = strings.HasPrefix(name, "standby")
	o.verb.first = map[string]rule{
		"migrate run": runMigration, "migrate status": showStatus, "migrate cutover": cutover, "migrate abort": abort,
		"standby run": runStandby, "standby promote": promote,
	}[name]
	return state{options: o, plan: do().then(o.verb.first)}
}

// These steps change nothing in the model, so their order among those of another command does not matter. The executor
// returns no error for the infallible ones.
var (
	infallible = []step{awaitLogin, awaitPromotion, warnOfForce, startGuard, reportFence, cleanUp}
	fallible   = []step{
		checkFlags, checkDirection, checkIdentity, checkHistory, checkRoom, checkV2, awaitLoad,
		confirmCutover, confirmForce, download, returnLeases,
	}
)

var errStep = errors.New("the step failed")

// advance is decide, but runs the steps that change nothing at once. failures holds what the command does instead if
// one of those fails.
func (w world) advance(s state) (next state, failures []state) {
	for s = decide(s); slices.Contains(infallible, s.last) || slices.Contains(fallible, s.last); s = decide(s) {
		if slices.Contains(fallible, s.last) {
			failed := s
			failed.err = errStep
			failures = append(failures, failed)
		}
		s.err = w.apply(&s)
	}
	return s, failures
}

// next is advance without a failure.
func (w world) next(s state) state {
	s, _ = w.advance(s)
	return s
}

// summary is the part of a state that affects later decisions in the model.
type summary struct {
	last                          step
	left                          int
	then, caller                  uintptr
	cause                         error
	source, target                int64
	generation, seen              uint64
	purpose                       migrationv1.Purpose
	own                           fence
	alarms, targetAlarms          generations
	opened, fenced, openSent      bool
	displaced, guarded, confirmed bool
	refusal                       bool
}

func summarize(s *state) summary {
	if s.last == exit {
		return summary{}
	}
	set := func(all []fence) (g generations) {
		for _, f := range all {
			g |= only(f)
		}
		return g
	}
	sum := summary{
		last: s.last, left: len(s.steps), then: reflect.ValueOf(s.next).Pointer(),
		caller: reflect.ValueOf(s.caller).Pointer(), source: -1, target: s.target.GetRevision(),
		generation: s.claim().GetGeneration(), seen: s.seen.GetClaim().GetGeneration(), purpose: s.claim().GetPurpose(),
		own: s.own, alarms: set(s.alarms), targetAlarms: set(s.targetAlarms), opened: s.opened(), fenced: s.fenced,
		openSent: s.openSent, displaced: s.displaced, guarded: s.guarded, confirmed: s.confirmed,
		refusal: s.claim().GetSourceRefused(),
	}
	if s.source != nil {
		sum.source = s.source.GetRevision()
	}
	for _, kind := range []error{errSilent, errDisplaced, follow.ErrDiverged} {
		if errors.Is(s.cause, kind) {
			sum.cause = kind
		}
	}
	return sum
}
