package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/workload"
)

// setup turns a configuration into the flags, programs and links of a system's processes.
type setup struct {
	system *system
	config config
	seed   uint64
	// released has the members that run the latest release.
	released []string
	// replica is the name of the replica, if there is one, and preferred that of the voter with a priority.
	replica, preferred string
	clusterToken       string
	// secretFlag, if set, gives standalone members the cluster secret.
	secretFlag string
	placed     []string
	starved    *starvation
}

// startConfigured starts the voters and services of a configuration. The members that do not vote are only defined.
func startConfigured(t *testing.T, kind string, c config, seed uint64) *setup {
	t.Helper()
	u := &setup{config: c, seed: seed, clusterToken: "generated"}
	start, prefix := map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.Standalone, "split": framework.Split, "etcd": framework.Etcd,
	}[kind], "s"
	if kind == "split" {
		prefix = "n"
	}
	if kind == "standalone" && c.on("auto-membership") && !c.on("tls") {
		u.secretFlag = framework.SecretFlag(t) // with auth, a process that the members do not list needs it to join
	}
	// The framework starts a fixed shape, whose processes are stopped and become the templates of the real ones.
	s := startRelayed(t, start, framework.Options{TLS: c.on("tls"), Data: t.TempDir()})
	u.system = s
	s.stop(t, syscall.SIGKILL, s.others("nats")...)
	for _, name := range ofKind(s.Processes(), "node") {
		s.removed[name] = true
		require.NoError(t, os.RemoveAll(s.dataDir(name)))
	}
	u.nameMembers(prefix)
	u.starved = watchStarvation(t, s)
	s.withTimeout = u.starved.withTimeout
	for _, name := range s.members() {
		if delete(s.removed, name); !slices.Contains(s.Processes(), name) {
			u.reserve(t, name)
		}
	}
	for _, name := range s.Processes() {
		u.place(name)
		u.configure(t, name, u.buildOf(name))
	}
	u.listVoters()
	// As for a load balancer, a health check is enough. The monitor finds what does not work despite it.
	starting, web := except(s.others("nats"), s.nonvoters...), s.webClient(t)
	s.launch(t, starting...)
	for _, name := range starting {
		s.eventually(t, changeTimeout, func() error {
			if healthy, reason := askHealth(t.Context(), web, s.healthURL(name)); !healthy {
				return fmt.Errorf("VIOLATION %s does not start: %s", name, reason)
			}
			return nil
		})
	}
	s.describe(t, s.first)
	return u
}

// nameMembers decides which members there are, and which of them are special.
func (u *setup) nameMembers(prefix string) {
	s, c, rng := u.system, u.config, rand.New(rand.NewPCG(u.seed, 2))
	s.scale, s.later = c.scale(), 7
	for i := range c.voters() {
		s.first = append(s.first, fmt.Sprint(prefix, i+1))
	}
	if c.on("replica") {
		u.replica = prefix + "6"
		s.nonvoters = append(s.nonvoters, u.replica)
	}
	if c.on("learner") {
		s.nonvoters = append(s.nonvoters, prefix+"7")
	}
	u.preferred = pick(rng, s.first)
	if members := s.members(); c.on("mixed") {
		rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		u.released = members[:1+rng.IntN(max(1, len(members)-1))]
	}
}

// listVoters gives every process the list of the voters, as for a new cluster.
func (u *setup) listVoters() {
	s := u.system
	var urls []string
	for _, name := range s.first {
		urls = append(urls, s.PeerURL(name))
	}
	for _, name := range s.others("nats") {
		s.setFlags(name, "--initial-cluster", s.initialCluster(s.first), "--initial-cluster-state", "new",
			"--initial-cluster-token", u.clusterToken, "--consensus-endpoints", strings.Join(urls, ","))
	}
}

// reserve defines a new process, and leaves it stopped.
func (u *setup) reserve(t *testing.T, name string) {
	t.Helper()
	const unknown = "--exit-at-once=true" // the framework can only add a process by starting it
	s := u.system
	s.Reserve(t, name)
	s.LaunchNew(t, name, unknown)
	s.Wait(t, name)
	s.Redefine(name, func(p *runner.Process) { p.Args = except(p.Args, unknown) })
}

// define defines a process that joins later, and leaves it stopped.
func (u *setup) define(t *testing.T, name string) {
	t.Helper()
	u.reserve(t, name)
	u.place(name)
	u.configure(t, name, framework.Program)
	u.system.setFlags(name, "--initial-cluster-token", u.clusterToken)
	if first := u.system.process(strings.TrimRight(name, "0123456789") + "1"); kindOf(name) != "node" {
		u.system.setFlags(name, "--consensus-endpoints", first.Args[slices.Index(first.Args, "--consensus-endpoints")+1])
	}
}

func (u *setup) buildOf(name string) func(testing.TB, string) string {
	if slices.Contains(u.released, name) {
		return framework.Released
	}
	return framework.Program
}

// upgradeForAdd moves a member to the build under test if "member add" needs that, as it does with automatic membership.
// So does compression, which begins as soon as no member of the latest release is listed.
func (u *setup) upgradeForAdd(t *testing.T, name string) {
	t.Helper()
	if u.config.on("auto-membership") || u.config.on("compression") {
		u.released = except(u.released, name)
		u.configure(t, name, framework.Program)
	}
}

// configure sets the build of a process from its next start on, with those of its settings that the build knows.
func (u *setup) configure(t *testing.T, name string, build func(testing.TB, string) string) {
	t.Helper()
	if name == "nats" {
		return
	}
	program, settings := u.system.process(name).Path, u.settings(name)
	if !u.system.oracle() {
		program = build(t, filepath.Base(program))
	}
	known := flagsOf(t, program)
	u.system.Redefine(name, func(p *runner.Process) {
		p.Path, p.Args = program, except(p.Args, settings...)
		for _, flag := range settings {
			if known[flagName(flag)] {
				p.Args = append(p.Args, flag)
			}
		}
		if u.config.on("small-memory") {
			p.Env = append(slices.Clip(p.Env), "GOMEMLIMIT=64MiB")
		}
	})
}

// settings returns the flags that the configuration gives a process.
func (u *setup) settings(name string) []string {
	c := u.config
	flags := []string{
		fmt.Sprintf("--election-timeout=%d", 1000*c.scale()), fmt.Sprintf("--heartbeat-interval=%d", 100*c.scale()),
		fmt.Sprintf("--max-learners=%d", 1+len(u.system.nonvoters)),
	}
	for _, d := range dimensions() {
		for flag := range strings.FieldsSeq(d.flags) {
			if c.on(d.name) && strings.Contains(flag, "=") {
				flags = append(flags, "--"+flag)
			}
		}
	}
	if c.on("zones") {
		flags = append(flags, fmt.Sprintf("--zone=z%d", u.site(name)%2))
	}
	if c.on("priority") {
		flags = append(flags, "--leader-priority="+u.preferred+"=1")
	}
	if name == u.replica {
		flags = append(flags, "--replica=true")
	}
	if u.secretFlag != "" {
		flags = append(flags, u.secretFlag)
	}
	return flags
}

// site returns where a process runs. Each member has its own site, and each service shares that of a voter.
func (u *setup) site(name string) uint64 {
	number, _ := strconv.ParseUint(strings.TrimLeft(name, "abcdefghijklmnopqrstuvwxyz"), 10, 64) // 0 for NATS
	if kindOf(name) == "node" {
		return number
	}
	return 1 + number%uint64(len(u.system.first))
}

// place gives the links between a process and those at other sites their round trip and bandwidth.
func (u *setup) place(name string) {
	const thinnest = 1 << 20 // bytes per second
	for _, other := range u.placed {
		a, b := u.site(name), u.site(other)
		if a == b {
			continue
		}
		var link relay.Fault
		rng := rand.New(rand.NewPCG(u.seed, min(a, b)<<32|max(a, b)))
		if least, most := u.config.roundTrips(); most > 0 {
			link.Distance = duration(rng, least, most) / 2
		}
		if u.config.on("thin-links") {
			link.BytesPerSecond = thinnest + rng.IntN(3*thinnest)
		}
		for _, l := range between([]string{name}, []string{other}) {
			link.From, link.To = l.From, l.To
			u.system.network.Inject(link)
		}
	}
	u.placed = append(u.placed, name)
}

// launch starts stopped processes without waiting.
func (s *system) launch(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		s.Launch(t, name)
	}
}

// process returns the definition of a process.
func (s *system) process(name string) (process runner.Process) {
	s.Redefine(name, func(p *runner.Process) { process = *p })
	return process
}

// setFlags takes pairs of flag and value, and changes those that the process has from its next start on.
func (s *system) setFlags(name string, pairs ...string) {
	s.Redefine(name, func(p *runner.Process) { p.Args = withFlags(p.Args, pairs...) })
}

func withFlags(args []string, pairs ...string) []string {
	args = slices.Clone(args)
	for pair := range slices.Chunk(pairs, 2) {
		if at := slices.Index(args, pair[0]); at >= 0 {
			args[at+1] = pair[1]
		}
	}
	return args
}

func (s *system) dataDir(name string) string { return filepath.Join(s.Data, name) }

// admit makes a stopped process without data a member, by the manual's steps, and waits until it is ready.
func (x *trial) admit(t *testing.T, name string) {
	t.Helper()
	votes, url := slices.Contains(x.first, name), x.PeerURL(name)
	delete(x.removed, name)
	if x.config.on("compression") {
		x.upgradeForAdd(t, name)
	}
	if x.config.on("auto-membership") && (name == x.replica || votes && x.rng.IntN(2) == 0) {
		x.setFlags(name, "--initial-cluster", x.initialCluster(x.first), "--initial-cluster-state", "existing")
		x.Start(t, name)
		return
	}
	x.upgradeForAdd(t, name)
	list := x.change(t, x.rng, adding(url, true))
	listed := slices.DeleteFunc(x.members(), func(other string) bool { return memberAt(list, x.PeerURL(other)) == nil })
	x.setFlags(name, "--initial-cluster", x.initialCluster(listed), "--initial-cluster-state", "existing")
	x.Start(t, name)
	if votes {
		x.change(t, x.rng, promoting(memberAt(list, url).GetID()))
	}
}

// eventually repeats check until it returns nil, and fails the test with its last error after the stretched timeout.
func (s *system) eventually(t *testing.T, timeout time.Duration, check func() error) {
	t.Helper()
	require.NoError(t, s.await(t, timeout, check))
}

// retry repeats a call until it succeeds. Each attempt has its own timeout, so that one cannot use up the time of the next.
func (s *system) retry(t *testing.T, call func(context.Context) error) {
	t.Helper()
	s.eventually(t, recoverTimeout, func() error {
		ctx, cancel := s.withTimeout(t.Context(), workload.OpTimeout)
		defer cancel()
		return call(ctx)
	})
}

// await is like eventually, but returns the error.
func (s *system) await(t *testing.T, timeout time.Duration, check func() error) error {
	t.Helper()
	ctx, cancel := s.withTimeout(t.Context(), timeout)
	defer cancel()
	for {
		late := ctx.Err() != nil
		if err := check(); err == nil || late {
			return err
		}
		time.Sleep(changePause)
	}
}
