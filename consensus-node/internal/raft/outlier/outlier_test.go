package outlier_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

const step, heartbeat = time.Millisecond, 100 * time.Millisecond

// condition is how a member behaves. The zero value is healthy.
type condition struct {
	sync         time.Duration // added to a sync
	oneIn        int           // of this many
	writes       time.Duration // the pause between syncs
	runs, period time.Duration // the process runs only for a part of each period
	distance     time.Duration // added to each of its messages
	losesOneIn   int           // one message in this many waits 200 ms for a retransmission
	busy         int           // percent of its CPUs
	commit       time.Duration // its commit latency as a leader

	stopped, deaf, faulty bool
	hung                  bool // its Raft loop has found that its log hangs
	cutFromFirst          bool // no message passes between it and member 1
	older                 bool // its release does not rest
}

type member struct {
	condition
	id       uint64
	detector *outlier.Detector
	log      outlier.Timer
	syncing  bool
	syncs    int
	since    time.Duration // when the last sync began or ended
	cpu      time.Duration
	messages int
	rounds   int
	nextTick time.Duration
	inbox    []message
	verdicts string
	// distancesReceived counts the reports with distances.
	distancesReceived int
}

type message struct {
	from   uint64
	due    time.Duration
	report *peerv1.LatencyReport
}

type cluster struct {
	now     time.Duration
	members []*member
}

// The commands are:
//
//	new voters=N                 start a cluster and run it for 5 s
//	run for=D [on=(IDS) ...]     replace the condition of these members, and print how member 1's verdicts change
//	verdicts                     print those of each member
//	rounds                       run for 3 s, and print each member's number of rounds
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var c *cluster
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "new":
				var voters uint64
				d.ScanArgs(t, "voters", &voters)
				c = newCluster(voters)
				return c.run(5 * time.Second)
			case "run":
				var duration time.Duration
				var ids []int
				d.ScanArgs(t, "for", &duration)
				d.MaybeScanArgs(t, "on", &ids)
				for _, id := range ids {
					c.members[id-1].condition = conditionOf(t, d)
				}
				return c.run(duration)
			case "rounds":
				return c.countRounds(3 * time.Second)
			case "verdicts":
				var out strings.Builder
				for _, m := range c.members {
					fmt.Fprintf(&out, "at %d: %s\n", m.id, m.verdicts)
				}
				return out.String()
			}
			return "unknown command"
		})
	})
}

func conditionOf(t *testing.T, d *datadriven.TestData) condition {
	t.Helper()
	c := condition{stopped: d.HasArg("stopped"), deaf: d.HasArg("deaf"), faulty: d.HasArg("faulty"), older: d.HasArg("older")}
	c.hung = d.HasArg("hung")
	for name, field := range map[string]any{
		"sync": &c.sync, "one-in": &c.oneIn, "writes": &c.writes, "runs": &c.runs, "period": &c.period,
		"distance": &c.distance, "loses-one-in": &c.losesOneIn, "busy": &c.busy, "commit": &c.commit,
	} {
		d.MaybeScanArgs(t, name, field)
	}
	return c
}

func newCluster(voters uint64) *cluster {
	c := &cluster{}
	var ids []uint64
	for id := uint64(1); id <= voters; id++ {
		ids = append(ids, id)
		c.members = append(c.members, &member{id: id, detector: outlier.New(id, heartbeat), verdicts: "[]"})
	}
	for _, m := range c.members {
		m.detector.SetVoters(ids)
	}
	return c
}

func (c *cluster) run(duration time.Duration) string {
	var out strings.Builder
	for began := c.now; c.now < began+duration; c.now += step {
		before := c.members[0].verdicts
		for _, m := range c.members {
			c.step(m)
		}
		if after := c.members[0].verdicts; after != before {
			fmt.Fprintf(&out, "%.1fs: degraded %s\n", (c.now - began).Seconds(), after)
		}
	}
	if out.Len() == 0 {
		return "no change"
	}
	return out.String()
}

func (c *cluster) countRounds(duration time.Duration) string {
	for _, m := range c.members {
		m.rounds = 0
	}
	out := strings.TrimSpace(c.run(duration)) + "; rounds:"
	for _, m := range c.members {
		out += fmt.Sprint(" ", m.rounds)
	}
	return out
}

// clock returns a member's time. The clocks disagree.
func (c *cluster) clock(m *member) time.Duration {
	return c.now + time.Duration(m.id)*(time.Hour+83*time.Millisecond)
}

func (c *cluster) step(m *member) {
	now := c.clock(m)
	m.cpu += step * time.Duration(m.busy) / 100
	if m.stopped || m.period > 0 && now%m.period >= m.runs || !m.detector.Active() {
		return
	}
	m.write(now)
	m.inbox = slices.DeleteFunc(m.inbox, func(in message) bool {
		if in.due <= c.now && !m.deaf {
			m.detector.Receive(now, in.from, in.report)
		}
		return in.due <= c.now
	})
	local := outlier.Local{Sync: m.log.Latency(now), Commit: outlier.Latency{Age: now}, Work: uint64(m.syncs), CPU: m.cpu, Faulty: m.faulty}
	local.Hung = m.hung
	if m.commit > 0 {
		local.Commit = outlier.Latency{Took: m.commit}
	}
	due := now >= m.detector.Due() && !m.detector.Resting()
	if now >= m.nextTick {
		due, m.nextTick = m.detector.Tick(now, local) || due, now.Truncate(heartbeat)+heartbeat
	}
	if !due {
		return
	}
	m.rounds++
	m.detector.Round(now, local, func(to uint64, report *peerv1.LatencyReport) { c.send(m, c.members[to-1], proto.CloneOf(report)) })
	var verdicts []string
	for _, v := range m.detector.Verdicts(now) {
		verdicts = append(verdicts, fmt.Sprintf("%d:%s", v.Member, v.Cause))
	}
	m.verdicts = fmt.Sprint(verdicts)
}

func (m *member) write(now time.Duration) {
	switch {
	case !m.syncing && now-m.since >= m.writes:
		m.log.Begin(now)
		m.syncs++
	case m.syncing && (m.syncs%max(m.oneIn, 1) != 0 || now-m.since >= m.sync):
		m.log.End(now)
	default:
		return
	}
	m.syncing, m.since = !m.syncing, now
}

// send keeps the messages of a link in order, as TCP does.
func (c *cluster) send(from, to *member, report *peerv1.LatencyReport) {
	if from.id == 1 && to.cutFromFirst || to.id == 1 && from.cutFromFirst {
		return
	}
	report.Calm = report.GetCalm() && !from.older && !to.older
	if len(report.GetDistances()) > 0 {
		to.distancesReceived++
	}
	due := c.now + step + max(from.distance, to.distance)
	for _, m := range []*member{from, to} {
		if m.messages++; m.losesOneIn > 0 && m.messages%m.losesOneIn == 0 {
			due += 200 * time.Millisecond
		}
	}
	for _, earlier := range to.inbox {
		if earlier.from == from.id {
			due = max(due, earlier.due)
		}
	}
	to.inbox = append(to.inbox, message{from.id, due, report})
}
