package robustness

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/pairwise"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// plan is what a cluster does not draw from its seed: choices as for -config, and scenarios as for -only.
type plan struct{ choices, scenarios string }

// shortPass returns the clusters that run without -duration and -only.
func shortPass(kind string, simulated bool) (plans []plan) {
	const usual = "plain,auth=on,tls=on,backup=on,compaction=on"
	switch kind {
	case "split":
		plans = []plan{{usual, "killed:leader+killed:hub,killed:follower+killed:lease,killed:proxy+killed:nats,partitioned:hub:all," +
			"partitioned:all:nats,old-address:proxy:leader,restore:same-token:auth-off:proxies"}}
	case "etcd":
		plans = []plan{{usual, "dropped:all:follower,partitioned:leader:follower,enable-auth:healthy"}}
	default:
		plans = []plan{
			{usual, "dropped:all:follower,partitioned:leader:follower,enable-auth:healthy,raise-replicas:1-to-3,partitioned:follower:all"},
			{"plain,distance=regional,replica=on,auto-membership=on,balancer=on", "killed:voters,replace-member:follower,change-address:follower,changed-bytes:follower"},
		}
	}
	if simulated {
		plans = append(plans, plan{"plain", "frozen:leader,frozen:all,swap-addresses:leader"},
			plan{"plain,small-memory=on", "slow-readers:*"},
			plan{"plain", "hung:leader+partitioned:leader:follower,hung:leader+mute:leader:follower,hung:voters"},
			plan{"plain,keep-degraded=on", "hung:leader,hung:leader+deaf:leader:follower"},
			plan{"plain,distance=regional,auth=on", "hung:follower+mute:follower:leader"})
	}
	return plans
}

// TestAvailability plays generated faults and operator actions on generated clusters of real processes, several at
// once. A monitor checks what clients can still do meanwhile, and the recorded history is checked at the end.
func TestAvailability(t *testing.T) {
	need.FullRun(t)
	if !timed() && *onlyFlag == "" && *configFlag == "" && !strings.Contains(*systemFlag, "etcd") {
		need.ReleaseRun(t) // TestSimulatedAvailability plays the same plans
	}
	t.Parallel()
	need.That(t, relay.Identifies(), "links can be cut only on Linux")
	generate(t, false)
}

// TestSimulatedAvailability is TestAvailability in simulated time.
func TestSimulatedAvailability(t *testing.T) {
	t.Parallel()
	require.NotContains(t, *systemFlag, "etcd", "etcd cannot run in simulated time")
	generate(t, true)
}

func generate(t *testing.T, simulated bool) {
	t.Helper()
	first, begun, kinds := seed(t), time.Now(), strings.Split(*systemFlag, ",")
	if timed() && *seedFlag == 0 && os.Getenv("HOLDFAST_SEED") == "" {
		first -= first % coverSeeds
	}
	var clusters sync.WaitGroup // they mostly wait, so -parallel does not limit them
	played := trials{simulated: simulated}
	for _, kind := range kinds {
		require.Contains(t, []string{"standalone", "split", "etcd"}, kind, "-system")
		plans := shortPass(kind, simulated)
		if timed() || *onlyFlag != "" {
			plans = make([]plan, *clustersFlag)
		}
		var used atomic.Uint64
		used.Store(uint64(len(plans)))
		for i, p := range plans {
			clusters.Go(func() {
				played.run(t, kind, first+uint64(i), p)
				for timed() && time.Since(begun) < *durationFlag {
					played.run(t, kind, first+used.Add(1)-1, p)
				}
			})
		}
	}
	clusters.Wait()
	require.NotEmpty(t, played.rows, "no cluster has run; -config can make the scenarios of -only possible")
	if !sim.Active() {
		t.Log(coverage(kinds, played.rows))
	}
}

// trials are the clusters of one run.
type trials struct {
	simulated bool

	mu   sync.Mutex
	rows []pairwise.Row
}

// run draws a cluster and its scenarios, and plays them in a subtest.
func (all *trials) run(t *testing.T, kind string, seed uint64, p plan) {
	t.Helper()
	t.Run(fmt.Sprintf("%s/seed=%d", kind, seed), func(t *testing.T) {
		program := map[string]string{"standalone": "holdfast", "split": "consensus-node", "etcd": "etcd"}[kind]
		path := framework.Program(t, program)
		configOf := func(seed uint64) config {
			return draw(kind, seed).with(t, p.choices).with(t, *configFlag).supported(t, kind, path).in(all.simulated)
		}
		c, scenarios := configOf(seed), schedule(t, kind, configOf, seed, cmp.Or(*onlyFlag, p.scenarios))
		if len(scenarios) == 0 {
			t.Logf("no scenario of -only is possible with -config=%s", c)
			return
		}
		row := pairwise.Row(maps.Clone(c))
		row["system"] = kind
		all.mu.Lock()
		all.rows = append(all.rows, row)
		all.mu.Unlock()
		var names []string
		for _, s := range scenarios {
			names = append(names, s.name)
		}
		play := func(t *testing.T) {
			t.Logf("%s -config=%s -only=%s", timestamp(), c, strings.Join(names, ","))
			defer logReplay(t, kind, seed)
			x := startTrial(t, kind, c, seed)
			var least time.Duration
			if all.simulated && timed() {
				least = simulatedFaultsTime
			}
			x.playAll(t, scenarios, least)
			x.checkHistory(t)
		}
		switch {
		case !all.simulated:
			play(t)
		case timed(): // the world's process plays only this seed
			sim.Test(t, play, "-system="+kind, fmt.Sprint("-seed=", seed), "-clusters=1", "-duration=1ns")
		default:
			sim.Test(t, play)
		}
	})
}

// drawScenarios returns the random scenarios of a seed. The seeds that cover all pairs together also share out the actions.
func drawScenarios(kind string, configOf func(seed uint64) config, seed uint64) (list []scenario) {
	all, counts := newCatalog(kind), dealt{}
	for i := range seed%coverSeeds + 1 {
		earlier := seed - seed%coverSeeds + i
		c := configOf(earlier)
		list = all.within(kind, c).random(rand.New(rand.NewPCG(earlier, 1)), counts, c.scenarios())
	}
	return list
}

// schedule returns the scenarios of one cluster: those that the patterns select, or random ones if there is no pattern.
// With -duration, the patterns select a random sample.
func schedule(t *testing.T, kind string, configOf func(seed uint64) config, seed uint64, patterns string) (list []scenario) {
	t.Helper()
	if patterns == "" {
		return drawScenarios(kind, configOf, seed)
	}
	rng, c, all := rand.New(rand.NewPCG(seed, 1)), configOf(seed), newCatalog(kind)
	for pattern := range strings.SplitSeq(patterns, ",") {
		require.NotEmpty(t, all.matching(pattern), "no scenario of %s matches %q; README.md lists them", kind, pattern)
		list = append(list, all.within(kind, c).matching(pattern)...)
	}
	if timed() {
		rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		list = list[:min(c.scenarios(), len(list))]
	}
	return list
}

// logReplay logs the flags that repeat a failed cluster, and no other.
func logReplay(t *testing.T, kind string, seed uint64) {
	t.Helper()
	if !t.Failed() || !timed() && *onlyFlag == "" {
		return
	}
	test, _, _ := strings.Cut(t.Name(), "/")
	flags := fmt.Sprintf("-run %s -system=%s -seed=%d", test, kind, seed)
	if timed() {
		flags += " -duration=1s"
	}
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "config" || f.Name == "only" || f.Name == "release" {
			flags += fmt.Sprintf(" -%s='%s'", f.Name, f.Value)
		}
	})
	t.Log("run again with", flags)
}

func TestConsecutiveSeedsPlayEveryActionAndDisaster(t *testing.T) {
	t.Parallel()
	const kind = "standalone"
	c, first := config{}.with(t, "plain,replica=on,auth=on,tls=on,small-quota=on"), seed(t)/coverSeeds*coverSeeds
	var played []string
	for _, c := range []config{c, maps.Clone(c).with(t, "small-quota=off").in(true)} { // each has actions of its own
		for i := range uint64(coverSeeds) {
			for _, s := range drawScenarios(kind, func(uint64) config { return c }, first+i) {
				played = append(played, s.name)
			}
		}
	}
	for _, s := range slices.Concat(disasters()...) {
		require.Contains(t, played, s.name)
	}
	for _, group := range operatorActions(kind) {
		require.True(t, slices.ContainsFunc(group, func(s scenario) bool { return slices.Contains(played, s.name) }), group[0].name)
	}
}
