package robustness

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// operatorActions returns the variants of each action. Every action leaves the processes that it found.
func operatorActions(kind string) [][]scenario {
	added, moved, left, rotated, sizes := "node", "leader follower", "none", "certificates", "3-to-5"
	if kind == "split" {
		added, moved, left = "node hub lease proxy", "leader follower hub lease", "none hubs leases proxies all"
	}
	if kind != "etcd" { // etcd has no replicas
		added += " replica"
	}
	var upgrades [][]scenario
	if kind != "etcd" { // etcd does not reload its CAs, and forms a second cluster beside a single member
		rotated, sizes = "certificates ca", "1-to-3 3-to-5"
		upgrades = [][]scenario{variants("rolling-upgrade", rollBackAndUpgrade)}
	}
	return append(upgrades,
		variants("restore", restore, "same-token new-token", "auth-on auth-off", left),
		variants("volume", replaceVolume, "wiped stale", "leader follower"),
		variants("copy", startCopies, "one most all", "beside", "same-token new-token"),
		variants("replace-member", replaceMember, "leader follower"),
		variants("fill-quota", fillQuota),
		variants("slow-readers", readSlowly, "steady frozen"),
		variants("change-address", changeAddress, moved),
		variants("move", moveWithoutUpdate, "leader follower"),
		variants("swap-addresses", swapAddresses, "leader follower"),
		variants("rename", rename, "new equal", "leader follower"),
		variants("stranger", meetStranger, moved),
		variants("scale-up", scaleUp, added, "reachable dropped refused"),
		variants("raise-replicas", raiseReplicas, sizes),
		variants("enable-auth", reenableAuth, "healthy link-fault"),
		variants("rotate", rotate, rotated))
}

// variants returns a scenario for each combination of one word from each parameter.
func variants(name string, play func(t *testing.T, x *trial, args []string), parameters ...string) (list []scenario) {
	if len(parameters) == 0 {
		return []scenario{{name: name, play: func(t *testing.T, x *trial) { play(t, x, strings.Split(name, ":")[1:]) }}}
	}
	for word := range strings.FieldsSeq(parameters[0]) {
		list = append(list, variants(name+":"+word, play, parameters[1:]...)...)
	}
	return list
}

// withRole returns the processes that have the named role, if there is such a role.
func (x *trial) withRole(t *testing.T, name string) []string {
	t.Helper()
	for _, r := range roles(x.standalone()) {
		if r.name == name {
			return x.outage.choose(t, x.rng, r)
		}
	}
	return nil
}

// retire stops a process for good.
func (x *trial) retire(t *testing.T, signal syscall.Signal, name string) {
	t.Helper()
	x.stop(t, signal, name)
	x.removed[name] = true
}

// rollBackAndUpgrade moves every process to the latest release and back.
func rollBackAndUpgrade(t *testing.T, x *trial, _ []string) {
	order := append(slices.Clone(x.nonvoters), x.upgradeOrder(t)...)
	for _, name := range slices.Backward(order) {
		x.restart(t, name, func() { x.configure(t, name, framework.Released) })
	}
	for _, name := range order {
		x.restart(t, name, func() { x.configure(t, name, x.buildOf(name)) })
	}
}

// replaceMember removes a running voter and adds it again, as etcd's manual does.
func replaceMember(t *testing.T, x *trial, args []string) {
	n := x.node(t, x.withRole(t, args[0])[0])
	x.upgradeForAdd(t, n.name)
	x.remove(t, x.rng, n)
}

// changeAddress moves a process to another peer port, and later back.
func changeAddress(t *testing.T, x *trial, args []string) {
	name := x.withRole(t, args[0])[0]
	move := func(port int, url string) {
		flags := []string{"--listen-peer-urls", x.url(port)}
		if kindOf(name) == "node" {
			x.change(t, x.rng, updating(x.node(t, name).id, url))
			if x.config.on("auto-membership") { // or it would move back
				flags = append(flags, "--initial-advertise-peer-urls", url,
					"--initial-cluster", strings.Replace(x.initialCluster(x.first), x.PeerURL(name), url, 1))
			}
		} else {
			flags = append(flags, "--advertise-peer-urls", url)
		}
		x.stop(t, syscall.SIGTERM, name)
		x.Restart(t, name, flags...)
		x.hold()
	}
	move(x.otherPort(t, name))
	move(x.Ports[name].Peer, x.PeerURL(name))
}

// otherPort returns a free peer port for a process, and the URL at which the others reach it there.
func (x *trial) otherPort(t *testing.T, name string) (port int, url string) {
	t.Helper()
	free, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	via, err := x.network.Listen(t.Context(), name, localAddress(free["n1"].Peer))
	require.NoError(t, err)
	return free["n1"].Peer, x.url(via)
}

// scaleUp adds a learner, a replica or an instance of a service, which may be unreachable from its start, and later
// removes it. No process dials a proxy, so a new proxy instead cannot dial the other services.
func scaleUp(t *testing.T, x *trial, args []string) {
	kind, name := args[0], x.freshName()
	member := kind == "node" || kind == "replica"
	if !member {
		name = kind + name[1:]
	}
	x.define(t, name)
	url, links := x.PeerURL(name), oneWay(x.Processes(), []string{name})
	if kind == "proxy" {
		links = oneWay([]string{name}, x.services)
	}
	if apply := effects()[args[1]]; apply != nil {
		for _, link := range links {
			apply(x.outage, link)
		}
	}
	if member {
		x.setFlags(name, "--initial-cluster", x.initialCluster(append(x.members(), name)), "--initial-cluster-state", "existing")
		x.change(t, x.rng, adding(url, true))
		x.monitor.locked(func() { x.monitor.learner = name })
	}
	if kind == "replica" {
		x.Redefine(name, func(p *runner.Process) { p.Args = append(p.Args, "--replica=true") })
	}
	x.Launch(t, name)
	x.monitor.addProbe(t, name, kind == "proxy")
	x.monitor.sleep(recent) // for its start
	x.hold()
	x.repair(t)
	x.retire(t, syscall.SIGTERM, name)
	if member {
		x.change(t, x.rng, removing(memberAt(x.listed(t), url).GetID()))
	}
}

// raiseReplicas scales the members down properly. It then starts further ones with a longer
// --initial-cluster and without adding them, as raising the replicas of a StatefulSet does.
func raiseReplicas(t *testing.T, x *trial, args []string) {
	var from, to int
	_, err := fmt.Sscanf(args[0], "%d-to-%d", &from, &to)
	require.NoError(t, err)
	surplus := x.present(x.leader(t).name)[from-1:]
	for _, n := range surplus {
		x.change(t, x.rng, removing(n.id))
		x.gone(t, n)
		x.ExitCode(t, n.name)
	}
	names := x.names()
	for len(names) < to {
		names = append(names, x.freshName())
		x.define(t, names[len(names)-1])
	}
	for _, name := range names[from:] {
		x.setFlags(name, "--initial-cluster", x.initialCluster(names))
		x.Launch(t, name)
		x.monitor.addProbe(t, name, false)
	}
	x.monitor.sleep(recent) // for their start
	x.hold()
	for _, name := range names[from:] {
		x.retire(t, syscall.SIGKILL, name)
	}
	for _, n := range surplus {
		x.upgradeForAdd(t, n.name)
		x.join(t, x.rng, n.name, true)
	}
}

func (s *system) initialCluster(names []string) string {
	var members []string
	for _, name := range names {
		members = append(members, name+"="+s.PeerURL(name))
	}
	return strings.Join(members, ",")
}
