package robustness

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// rename restarts a member under a new name or that of another member, and later under its own again.
func rename(t *testing.T, x *trial, args []string) {
	name := x.withRole(t, args[1])[0]
	flag := "--name=renamed" // the first --name stays, and selects the simulated machine
	if args[0] == "equal" {
		flag = "--name=" + pick(x.rng, except(x.names(), name))
	}
	restart := func(change func(args []string) []string) {
		x.stop(t, syscall.SIGTERM, name)
		x.Redefine(name, func(p *runner.Process) { p.Args = change(p.Args) })
		x.Start(t, name)
		x.hold()
	}
	restart(func(args []string) []string { return append(slices.Clone(args), flag) })
	restart(func(args []string) []string { return except(args, flag) })
}

// moveWithoutUpdate restarts a member at another peer URL without `member update`, and later at its own again.
func moveWithoutUpdate(t *testing.T, x *trial, args []string) {
	name := x.withRole(t, args[0])[0]
	move := func(port int, url string) {
		x.stop(t, syscall.SIGTERM, name)
		x.monitor.locked(func() { x.monitor.unfit = []string{name} }) // it first waits until its old address has been vacant for a while
		x.Restart(t, name, "--listen-peer-urls", x.url(port), "--initial-advertise-peer-urls", url,
			"--initial-cluster", strings.Replace(x.initialCluster(x.first), x.PeerURL(name), url, 1))
		x.monitor.locked(func() { x.monitor.unfit = nil })
		x.hold()
	}
	move(x.otherPort(t, name))
	move(x.Ports[name].Peer, x.PeerURL(name))
}

// swapAddresses restarts two members at each other's peer URL without `member update`, and later at their own again.
func swapAddresses(t *testing.T, x *trial, args []string) {
	a := x.withRole(t, args[0])[0]
	b := pick(x.rng, except(x.first, a, x.outage.firstLeader))
	for _, places := range []map[string]string{{a: b, b: a}, {a: a, b: b}} {
		var initial []string
		for _, name := range x.first {
			initial = append(initial, name+"="+x.PeerURL(cmp.Or(places[name], name)))
		}
		x.stop(t, syscall.SIGTERM, a, b)
		for name, place := range places {
			x.setFlags(name, "--listen-peer-urls", x.url(x.Ports[place].Peer), "--initial-advertise-peer-urls", x.PeerURL(place),
				"--initial-cluster", strings.Join(initial, ","))
		}
		x.monitor.locked(func() { x.monitor.unfit, x.monitor.swapped = []string{a, b}, places[a] == b })
		x.StartAll(t, a, b)
		x.monitor.locked(func() { x.monitor.unfit = nil })
		x.hold()
	}
}

// meetStranger makes the address of a process lead to the only member of another cluster.
func meetStranger(t *testing.T, x *trial, args []string) {
	name := x.withRole(t, args[0])[0]
	free, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	peer, client := x.url(free["n1"].Peer), x.url(free["n1"].Admin)
	flags := []string{
		"--name", x.freshName(), "--data-dir", t.TempDir(), "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--listen-client-urls", client, "--advertise-client-urls", client,
	}
	if x.Credentials != nil {
		flags = append(flags, x.Credentials.Flags()...)
	}
	stranger := launch.Start(t, exec.Command(framework.Program(t, "holdfast"), flags...), recoverTimeout)
	defer stranger.Kill()
	stranger.Await(t, "ready to serve client requests")
	for _, link := range oneWay(x.Processes(), []string{name}) {
		onDials(dead, relay.Fault{Target: localAddress(free["n1"].Peer)})(x.outage, link)
		resetConnections(x.outage, link)
	}
	x.hold()
	x.repair(t)
}

// clockFault steps the wall clocks of a role's machines forwards or backwards. Nothing may depend on them.
type clockFault struct{ role role }

func (f clockFault) name() string { return "clock:" + f.role.name }

func (f clockFault) begin(t *testing.T, o *outage, rng *rand.Rand) {
	for _, name := range o.choose(t, rng, f.role) {
		machine, skew := world.Current().Machine(name), duration(rng, -time.Hour, time.Hour)
		t.Logf("  the clock of %s is set by %v", name, skew.Round(time.Second))
		machine.SetClock(skew)
		o.undo = append(o.undo, func() { machine.SetClock(0) })
	}
}

// checkStatus requires that `holdfast status` finds nothing wrong once the faults have ended.
func (x *trial) checkStatus(t *testing.T) {
	t.Helper()
	// A lease-service stays passive, and a service that was killed is listed, for up to five minutes.
	const bound = 6 * time.Minute
	var problems []string
	for began := time.Now(); time.Since(began) < bound*x.scale; time.Sleep(recent) {
		findings, err := x.findings(t)
		if problems = nil; len(findings) == 0 {
			problems = append(problems, fmt.Sprint("no answer: ", err))
		}
		for _, f := range findings {
			if f.Severity == "failed" || f.Severity == "degraded" {
				problems = append(problems, f.Text)
			}
		}
		if problems == nil {
			return
		}
	}
	output, _ := x.holdfast(t, "status")
	x.violation(t, "status does not return to ok: "+strings.Join(problems, "; ")+"\n"+output)
}
