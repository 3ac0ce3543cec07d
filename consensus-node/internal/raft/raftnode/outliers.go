package raftnode

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// msgReport is the type of the messages whose Context is a peerv1.LatencyReport. Raft never sends this type,
// and releases that do not know the reports discard it.
const msgReport = raftpb.MsgBeat

const (
	// deposeAfterRounds is how long followers wait for a degraded leader to transfer leadership by itself.
	deposeAfterRounds = 2
	// deposeEveryRounds is the least time between two attempts, because one that fails interrupts commits.
	deposeEveryRounds = 100
)

// outliers runs the outlier.Detector and acts on its verdicts. The loop owns it.
type outliers struct {
	n *Node
	l *loop

	detector *outlier.Detector
	log      *timedLog
	timer    *time.Timer // fires when a round is due; nil under a Stepper
	verdicts []outlier.Verdict

	// commits times one entry per tick while this node leads. timed is its index, or 0.
	commits  outlier.Timer
	timed    uint64
	timeNext bool

	degradedRounds int // for which the leader has been degraded
	deposeIn       int // rounds until the next attempt is allowed
}

func (o *outliers) init(l *loop) {
	cfg := &l.n.cfg
	*o = outliers{n: l.n, l: l, detector: outlier.New(cfg.ID, cfg.Tick), log: &timedLog{log: cfg.Log, now: cfg.Now}}
	cfg.Log = o.log
}

// Degraded returns the voters that are much slower than the others, with the cause of each. The caller must
// not modify the map.
func (n *Node) Degraded() map[uint64]string {
	if causes := n.status.degraded.Load(); causes != nil {
		return *causes
	}
	return nil
}

func (o *outliers) setVoters(voters []uint64) {
	o.detector.SetVoters(voters)
	now := o.n.cfg.Now()
	o.update(now)
	o.schedule(now)
}

func (o *outliers) schedule(now time.Duration) {
	if o.timer != nil && o.detector.Active() && !o.detector.Resting() {
		o.timer.Reset(o.detector.Due() - now)
	}
}

// tick runs the rounds of a resting detector, whose reports thus leave with the leader's heartbeats.
func (o *outliers) tick() {
	o.timeNext = true
	if now := o.n.cfg.Now(); o.detector.Tick(now, o.local(now)) {
		o.round()
	}
}

// local returns this member's measurements, except for its CPU time, which costs a system call.
func (o *outliers) local(now time.Duration) outlier.Local {
	status := o.n.MemberStatus()
	return outlier.Local{
		Sync: o.log.latency(now), Commit: o.commits.Latency(now), Read: o.l.reads.latency(now),
		Work: o.l.lastIndex + o.l.reads.attempts, Faulty: status.Fault != nil,
		// During an election the others may not have written yet, so they only seem to be faster.
		Hung:     status.Hung && o.l.leader != 0,
		Priority: o.n.cfg.Priority, Yielding: o.l.priorities.yielding(), Neutral: !o.n.cfg.AvoidDegraded,
	}
}

// round sends this member's reports and acts on the verdicts.
func (o *outliers) round() {
	if !o.detector.Active() {
		return
	}
	now := o.n.cfg.Now()
	local := o.local(now)
	local.CPU = o.n.cfg.CPU()
	var out []*raftpb.Message
	o.detector.Round(now, local, func(to uint64, report *peerv1.LatencyReport) {
		if data, err := report.MarshalVT(); err == nil {
			out = append(out, &raftpb.Message{Type: msgReport.Enum(), From: &o.n.cfg.ID, To: &to, Context: data})
		}
	})
	o.n.transport.Send(out)
	o.update(now)
	o.deposeLeader(now)
	o.schedule(now)
}

// receive takes a message of type msgReport, and ignores a malformed one.
func (o *outliers) receive(m *raftpb.Message) {
	report := &peerv1.LatencyReport{}
	if !o.detector.Active() || report.UnmarshalVT(m.GetContext()) != nil {
		return
	}
	now := o.n.cfg.Now()
	rested := o.detector.Resting()
	if o.detector.Receive(now, m.GetFrom(), report); rested {
		o.schedule(now)
	}
	o.update(now)
}

// timeCommit runs after each Ready. appended is whether it had new entries.
func (o *outliers) timeCommit(appended bool) {
	switch {
	case o.l.state != raft.StateLeader:
		o.commits.Cancel()
		o.timed = 0
	case o.timed != 0 && o.l.commit >= o.timed:
		o.commits.End(o.n.cfg.Now())
		o.timed = 0
	case o.timed == 0 && o.timeNext && appended:
		o.commits.Begin(o.n.cfg.Now())
		o.timed, o.timeNext = o.l.lastIndex, false
	}
}

// verdict returns the verdict on a member, or the zero Verdict if it is not degraded.
func (o *outliers) verdict(id uint64) outlier.Verdict {
	if i := slices.IndexFunc(o.verdicts, func(v outlier.Verdict) bool { return v.Member == id }); i >= 0 {
		return o.verdicts[i]
	}
	return outlier.Verdict{}
}

func (o *outliers) degraded(id uint64) bool { return o.verdict(id).Member != 0 }

func (o *outliers) standing(id uint64) outlier.Standing {
	return o.detector.Standing(o.n.cfg.Now(), id)
}

// update takes the current verdicts, and logs and publishes a change.
func (o *outliers) update(now time.Duration) {
	if !o.n.cfg.AvoidDegraded {
		return
	}
	before := o.verdicts
	o.verdicts = o.detector.Verdicts(now)
	if slices.EqualFunc(before, o.verdicts, func(a, b outlier.Verdict) bool { return a.Member == b.Member && a.Cause == b.Cause }) {
		return
	}
	const precision = 100 * time.Microsecond
	causes := map[uint64]string{}
	for _, v := range o.verdicts {
		causes[v.Member] = v.Cause
		if _, known := o.n.Degraded()[v.Member]; !known {
			o.n.cfg.Logger.Warn("a member is degraded: it stops leading and serving others", "member", fmt.Sprintf("%x", v.Member),
				"cause", v.Cause, "commit_delay", v.Delay.Round(precision).String(), "others_commit_delay", v.Reference.Round(precision).String())
		}
	}
	for _, v := range before {
		if !o.degraded(v.Member) {
			o.n.cfg.Logger.Info("a member is no longer degraded", "member", fmt.Sprintf("%x", v.Member))
		}
	}
	o.n.status.degraded.Store(&causes)
	o.l.assess()
	o.n.cfg.HealthChanged()
	o.l.stepDown()
}

// deposeLeader starts an election if the leader stays although a quorum finds it degraded. It may be too slow
// to learn of the verdict, or to complete a transfer.
func (o *outliers) deposeLeader(now time.Duration) {
	o.deposeIn--
	if o.l.state != raft.StateFollower || !o.verdict(o.l.leader).ByQuorum || !o.detector.Replaceable(now) {
		o.degradedRounds = 0
		return
	}
	if o.degradedRounds++; o.degradedRounds >= deposeAfterRounds && o.deposeIn <= 0 {
		o.deposeIn = deposeEveryRounds
		o.l.succession.depose(o.l)
	}
}
