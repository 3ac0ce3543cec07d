package robustness

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/history"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// replaceAdvice matches the messages that advise the operator to give up the data of a member or of its side.
var replaceAdvice = regexp.MustCompile(`add (it|the member) again|replace this member|have them join|must be added with|stop one of them`)

// lastLine returns the last line with a text that the named process has printed.
func (s *system) lastLine(t *testing.T, name, with string) (last string) {
	t.Helper()
	for line := range strings.Lines(s.Output(t)) {
		if text, ok := strings.CutPrefix(line, name+" | "); ok && strings.Contains(text, with) {
			last = strings.TrimSpace(text)
		}
	}
	return last
}

// complaints returns what each member that is not healthy says: its last line if it has exited, or else its health check.
func (x *trial) complaints(t *testing.T) map[string]string {
	t.Helper()
	said := map[string]string{}
	for _, name := range x.members() {
		if !slices.Contains(x.Running(), name) {
			said[name] = x.lastLine(t, name, "")
		} else if healthy, reason := askHealth(t.Context(), x.web, x.healthURL(name)); !healthy {
			if said[name] = reason; strings.Contains(reason, "connection refused") { // its client URLs are closed while it waits
				said[name] += "; " + x.lastLine(t, name, "waiting to join a cluster")
			}
		}
	}
	return said
}

// followAdvice acts as an operator who wants all members back. It restarts those that have exited, and replaces those
// that ask for it. If no member becomes healthy, it forces a new cluster on keeper, as the manual says.
func (x *trial) followAdvice(t *testing.T, keeper string) {
	t.Helper()
	if exited := except(x.members(), x.Running()...); len(exited) > 0 {
		x.launch(t, exited...)
		x.last(t, faultTime*x.scale) // a member that was rolled back may serve through the leader until it finds that out
	}
	var said map[string]string
	err := x.await(t, impairedBound, func() error {
		said = x.complaints(t)
		for name, text := range said {
			if !replaceAdvice.MatchString(text) {
				return fmt.Errorf("%s is unhealthy, and gives no advice: %s", name, text)
			}
		}
		return nil
	})
	t.Logf("  %s the members say %q", timestamp(), said)
	if !slices.ContainsFunc(x.first, func(name string) bool { _, complains := said[name]; return !complains }) {
		require.NotEmpty(t, keeper, "VIOLATION in %s: no voter is healthy, although a quorum has its data", x.current)
		x.stop(t, syscall.SIGTERM, x.members()...)
		x.force(t, keeper)
		x.Start(t, keeper)
		delete(said, keeper)
		for _, name := range except(x.members(), keeper) {
			said[name] = ""
		}
	} else if err != nil {
		x.violation(t, err.Error())
	}
	unwanted := slices.DeleteFunc(x.members(), func(name string) bool { _, complains := said[name]; return !complains })
	x.stop(t, syscall.SIGTERM, unwanted...)
	x.StartAll(t, except(x.services, x.Running()...)...)
	for _, name := range unwanted {
		x.discard(t, name)
	}
	for _, name := range unwanted {
		x.admit(t, name)
	}
}

// discard removes a stopped process from the member list, and its data.
func (x *trial) discard(t *testing.T, name string) {
	t.Helper()
	if m := memberAt(x.listed(t), x.PeerURL(name)); m != nil {
		x.change(t, x.rng, removing(m.GetID()))
	}
	x.setData(t, name, t.TempDir())
}

// force runs a stopped member once with --force-new-cluster, until it is healthy or has refused.
func (x *trial) force(t *testing.T, name string) {
	t.Helper()
	const flag = "--force-new-cluster=true"
	x.Redefine(name, func(p *runner.Process) { p.Args = append(slices.Clone(p.Args), flag) })
	x.Launch(t, name)
	x.Redefine(name, func(p *runner.Process) { p.Args = except(p.Args, flag) })
	x.awaitStart(t, name)
	x.stop(t, syscall.SIGTERM, name)
}

// awaitStart waits until each member is healthy or has exited, but no longer than a start can take.
func (x *trial) awaitStart(t *testing.T, names ...string) {
	t.Helper()
	_ = x.await(t, serviceBound, func() error { // the callers' members may also stay unhealthy
		for _, name := range names {
			if healthy, reason := askHealth(t.Context(), x.web, x.healthURL(name)); !healthy && slices.Contains(x.Running(), name) {
				return errors.New(reason)
			}
		}
		return nil
	})
}

// holdfast runs a client command as root.
func (x *trial) holdfast(t *testing.T, args ...string) (string, error) {
	t.Helper()
	args = slices.Concat(args, x.rootFlags(t), []string{"--endpoints", strings.Join(x.front(), ","), "--command-timeout=30s"})
	return launch.Output(t.Context(), framework.Program(t, "holdfast"), args...)
}

// finding is one line of the verdict of `holdfast status`.
type finding struct {
	Severity, Text string
	NextStep       string `json:"next_step"`
}

// findings runs `holdfast status`. There are none if it gets no answer. It also returns an error if a finding is a failure.
func (x *trial) findings(t *testing.T) ([]finding, error) {
	t.Helper()
	var status struct{ Findings []finding }
	output, err := x.holdfast(t, "status", "--write-out=json")
	err = errors.Join(json.Unmarshal([]byte(output), &status), err)
	return status.Findings, err
}

// advisedCommands returns the commands in the next steps of what `holdfast status` lists as failed.
func (x *trial) advisedCommands(t *testing.T) (commands [][]string) {
	t.Helper()
	findings, _ := x.findings(t) // without an answer there is no advice
	for _, finding := range findings {
		for _, match := range regexp.MustCompile("`holdfast ([^`]+)`").FindAllStringSubmatch(finding.NextStep, -1) {
			if finding.Severity == "failed" {
				commands = append(commands, strings.Fields(match[1]))
			}
		}
	}
	return commands
}

// incompressible returns text without repetitions.
func incompressible(seed uint64, size int) string {
	rng, text := rand.New(rand.NewPCG(seed, 0)), make([]byte, size)
	for i := range text {
		text[i] = 'a' + byte(rng.IntN(26))
	}
	return string(text)
}

// fillQuota overwrites one key until the quota is full, and then runs the commands that `holdfast status` prints.
func fillQuota(t *testing.T, x *trial, _ []string) {
	x.monitor.locked(func() { x.monitor.full = true })
	client := x.dial(t, "filler", x.front()...)
	write := func(action history.Action) history.Op {
		return x.Do(t.Context(), client, history.Request{Then: []history.Action{action}})
	}
	put := func(size int) history.Op {
		random := size / (1 + x.rng.IntN(3)) // the rest compresses well
		value := fmt.Sprint(x.Now(), incompressible(uint64(x.Now()), random), strings.Repeat("a", size-random))
		return write(history.Action{Kind: history.Put, Key: "filler", Value: value})
	}
	x.KeepsHistory.Store(true) // over slow links, compactions would keep up with the writes
	x.eventually(t, 2*impairedBound, func() error {
		if op := put(96 << 10); op.Code != codes.ResourceExhausted {
			return errors.New("VIOLATION the quota does not fill")
		}
		return nil
	})
	x.KeepsHistory.Store(false)
	x.eventually(t, impairedBound, func() error {
		for _, command := range x.advisedCommands(t) {
			if revision, err := strconv.ParseInt(command[len(command)-1], 10, 64); err == nil && slices.Contains(command, "compact") {
				x.prepareCompaction(t, revision)
			}
			_, err := x.holdfast(t, command...)
			t.Logf("  %s holdfast %s: %v", timestamp(), strings.Join(command, " "), err)
		}
		if op := put(0); op.Outcome != history.Done {
			return fmt.Errorf("VIOLATION the advice of holdfast status does not end the alarm: %s", op.Err)
		}
		return nil
	})
	x.monitor.locked(func() { x.monitor.full = false })
	x.hold()
}

// prepareCompaction records a compaction, once the watches that must see everything have passed it.
func (x *trial) prepareCompaction(t *testing.T, revision int64) {
	t.Helper()
	ctx, cancel := x.withTimeout(t.Context(), recoverTimeout+workload.OpTimeout)
	defer cancel()
	for _, h := range x.reference {
		x.caughtUp(ctx, t, h, revision, "before a compaction")
	}
	x.AddCompaction(history.Compaction{Revision: revision, Call: x.Now()})
}
