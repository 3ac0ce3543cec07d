package migrate

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// step is one thing that a command does. A command can be killed, or overtaken by another, between any two.
type step string

// These steps record what they read in sites. Only awaitTarget waits without limit.
const (
	readSource  step = "read the source's revision"
	probeSource step = "read the source's revision within probeTimeout"
	readFences  step = "read the source's alarms, and test them"
	readTarget  step = "read the target's state"
	probeTarget step = "read the target's state within probeTimeout"
	awaitTarget step = "read the target's state once it answers"
)

// These steps can change which site accepts writes. A claim records the target's new state in sites, and a lift the
// alarms that remain.
const (
	claimToFollow  step = "succeed the claim in seen"
	claimToCutOver step = "succeed any claim, and start a cutover's copier"
	claimToCancel  step = "succeed any claim, unless the target is open"
	claimToReopen  step = "succeed any claim, and close an open target"
	releaseClaim   step = "end the claim in seen"
	recordRefusal  step = "end the claim in seen, and store that the source has another history"
	openTarget     step = "open the target"
	forceTarget    step = "claim and open the target, unless its claim has changed"
	fenceTarget    step = "raise the fence own on the target"
	raiseFence     step = "raise the fence own on the source"
	liftEarlier    step = "lift the fences before own"
	liftOwn        step = "lift own and the fences before it"
	liftAll        step = "lift the fences of all imports"
	copyChanges    step = "lift the fences before own, and copy until the claim ends"
)

// These steps check, wait, ask or copy.
const (
	checkFlags      step = "check that a source which answers is the standby's"
	checkDirection  step = "check that the sites are not swapped"
	checkIdentity   step = "check the source's generation and revision"
	checkHistory    step = "check that the source continues the copied history"
	checkOldPrimary step = "check that the source is the cluster that the promoted standby followed"
	checkOnlyExpiry step = "check that only leases have ended on the target"
	checkRoom       step = "check the standby's quota"
	checkV2         step = "check for etcd's v2 API"
	awaitLogin      step = "wait for a new password"
	awaitLoad       step = "wait for a snapshot that is being loaded, and read the target again"
	awaitTurn       step = "wait until the claim in seen is silent"
	awaitPromotion  step = "wait until the cutover that has taken over is silent"
	confirmCutover  step = "confirm the cutover"
	warnOfForce     step = "log why the promotion is forced"
	confirmForce    step = "confirm the forced promotion"
	download        step = "download the first snapshot"
	compareKeys     step = "compare all keys"
	copyLast        step = "copy and compare the last changes"
	returnLeases    step = "renew the target's leases on the source"
	relayLeases     step = "pass renewals on to the target"
	startGuard      step = "start a lease relay that waits for the old primary"
	reportFence     step = "log that the old primary is fenced, and wake the lease relay"
	pauseGuard      step = "wait before the next check of the old primary"
	printLost       step = "list the writes that only the old primary has"
	cleanUp         step = "stop the background work, and drop the snapshot"
	exit            step = "print the result"
)

// sites is what a command has last read. source and target are nil if their read failed.
type sites struct {
	source *pb.ResponseHeader
	// alarms holds the source's CORRUPT alarms. fenced is set if it has one and refuses writes.
	alarms []fence
	fenced bool
	target *migrationv1.ImportResponse
	// targetAlarms holds the CORRUPT alarms of a target that was opened.
	targetAlarms []fence
}

func (s sites) started() bool             { return s.target.GetState() != nil }
func (s sites) opened() bool              { return s.target.GetState().GetFinished() != nil }
func (s sites) forced() bool              { return s.target.GetState().GetFinished().GetForcedAtRevision() != 0 }
func (s sites) claim() *migrationv1.Claim { return s.target.GetState().GetClaim() }

// diverged reports whether the target has revisions of its own. It then refuses every claim.
func (s sites) diverged() bool {
	return s.opened() && s.target.GetRevision() > s.target.GetState().GetFinished().GetRevision()
}

// retired reports whether "migrate abort" has fenced the target.
func (s sites) retired() bool {
	return s.diverged() && slices.ContainsFunc(s.targetAlarms, fenceOf(s.target.GetState()).sameImport)
}

// state is all that a command knows.
type state struct {
	*options
	sites
	plan
	// last is the step that ran last, and err its error. interrupted is set once the command has got a signal.
	last        step
	err         error
	interrupted bool
	// caller, if set, decides when a plan would end the command. It finds that plan's result in err.
	caller rule
	// cause is an earlier error that the command is still dealing with.
	cause error
	// seen is the import that the command holds, wants to succeed or guards. own is the fence that goes with it.
	seen *migrationv1.State
	own  fence
	cutoverState
	// probedUnixMs is the standby's time before the probe of the primary.
	probedUnixMs int64
	// displaced is set once the command has lost a claim, confirmed once it has asked whether to force a promotion,
	// and guarded while it knows the old primary to be fenced.
	displaced, confirmed, guarded bool
}

// rule decides how a command continues. It changes nothing but the state.
type rule func(*state) plan

// plan lists steps, and the rule that decides once all have run or one has failed. Without a rule it ends the
// command, with texts for stdout and stderr and a result.
type plan struct {
	steps          steps
	next           rule
	output, notice string
	result         error
}

// steps is a plan that still lacks its rule, as in do(readSource, readTarget).then(beginCutover).
type steps []step

func do(list ...step) steps         { return list }
func (s steps) then(next rule) plan { return plan{steps: s, next: next} }

func end(err error) plan                      { return plan{result: err} }
func succeed(format string, args ...any) plan { return plan{output: fmt.Sprintf(format, args...)} }
func refuse(format string, args ...any) plan  { return end(fmt.Errorf(format, args...)) }
func unchanged(err error) plan                { return refuse("%w; nothing was changed", err) }

// endWithError ends with the outcome of the last step, and endWithCause with a failure before it.
func endWithError(s *state) plan { return end(s.err) }
func endWithCause(s *state) plan { return end(s.cause) }

// decide returns the state with the next step in last. The caller runs that step, records its outcome and calls
// decide again, until the step is exit.
func decide(s state) state {
	if s.err != nil || len(s.steps) == 0 {
		s.plan = s.next(&s)
	}
	for s.next == nil && s.caller != nil {
		caller := s.caller
		s.caller, s.err = nil, s.result
		s.plan = caller(&s)
	}
	if s.next == nil {
		s.last = exit
	} else {
		s.last, s.steps = s.steps[0], s.steps[1:]
	}
	return s
}

// call follows the rules from first on, and gives their result to then. Calls do not nest.
func (s *state) call(first, then rule) plan {
	if s.caller != nil {
		panic("migrate: a call within a call")
	}
	s.caller = then
	return first(s)
}

// hold makes the target's current claim the one that the command acts on.
func (s *state) hold() {
	s.seen = s.target.GetState()
	s.own = fenceOf(s.seen)
}

// lifts reports whether the current step removes a fence.
func (s *state) lifts(f fence) bool {
	return f.before(s.own) || s.last == liftOwn && f == s.own || s.last == liftAll && f.ofMigration()
}

// contactError returns the error of the last read, or an error if the target's import is from another source.
func (s *state) contactError() error {
	if s.err != nil {
		return s.err
	}
	return checkSource(s.source, s.target.GetState())
}

func checkSource(source *pb.ResponseHeader, state *migrationv1.State) error {
	if source != nil && state != nil && state.GetSourceClusterId() != source.GetClusterId() {
		return fmt.Errorf("the target has imported from cluster %x, but --from is cluster %x",
			state.GetSourceClusterId(), source.GetClusterId())
	}
	return nil
}

// explain adds the next step to an error which says that the two sides have different data.
func (o *options) explain(err error) error {
	switch {
	case !errors.Is(err, follow.ErrDiverged) && !errors.Is(err, errDiffers):
		return plain(err)
	case o.standby:
		return fmt.Errorf(`%w; the standby keeps its data, which may be the only good copy: `+
			`see "A restored or wiped primary" in docs/standby.md`, err)
	}
	return fmt.Errorf("%w; the target keeps its data: migrate into a new cluster", err)
}
