package robustness

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/pairwise"
)

// dimension is one way in which the generated clusters differ.
type dimension struct {
	// values has the alternatives. The first is the plainest.
	name, values string
	// flags are the server flags that depend on the choice. One with a value is passed while the choice is "on".
	// A build without the first flag gets the first alternative.
	flags string
}

// dimensions returns all dimensions. Add a new one at the end, so that every seed keeps its other choices.
func dimensions() []dimension {
	return []dimension{
		{"voters", "3 1 2 5", "initial-cluster consensus-endpoints"},
		{"distance", "near regional far", "election-timeout heartbeat-interval"},
		{"thin-links", "off on", ""},
		{"replica", "off on", "replica"},
		{"learner", "off on", "max-learners"},
		{"zones", "off on", "zone"},
		{"priority", "off on", "leader-priority"},
		{"auth", "off on", "auth-token-ttl=604800 bcrypt-cost=4"},
		{"tls", "off on", "cert-file key-file trusted-ca-file client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file " +
			"peer-client-cert-auth nats-ca-file nats-cert-file nats-key-file"},
		{"auto-membership", "off on", "auto-membership=true"},
		{"backup", "off on", ""},
		{"small-quota", "off on", "quota-backend-bytes=2097152"},
		{"small-memory", "off on", "watch-buffer-bytes=1048576 feed-buffer-bytes=65536"},
		{"short-log", "off on", "snapshot-count=20 snapshot-catchup-entries=10 snapshot-send-bytes-per-second=1048576"},
		{"maintenance", "off on", "auto-defrag=true auto-defrag-delay=2s auto-defrag-free-bytes=65536 auto-defrag-free-percent=10 " +
			"bootstrap-defrag-threshold-megabytes=1 corrupt-check-time=5s compact-hash-check-time=5s " +
			"feature-gates=InitialCorruptCheck=true,CompactHashCheck=true"},
		{"keep-degraded", "off on", "avoid-degraded-members=false"},
		{"compaction", "off on", ""},
		{"mixed", "off on", ""},
		{"balancer", "off on", ""},
		{"compression", "off on", "compress-values=true"},
		{"late-commit", "off on", "early-commit=false"},
	}
}

// flagName returns the name in "--name=value" or any part of it that has the name.
func flagName(flag string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
	return name
}

func alternatives() (list []pairwise.Dimension) {
	for _, d := range dimensions() {
		list = append(list, pairwise.Dimension{Name: d.name, Values: strings.Fields(d.values)})
	}
	return list
}

// coverSeeds is how many seeds, from a multiple of it on, have every pair of choices.
const coverSeeds = 16

// config has a choice for each dimension.
type config pairwise.Row

// draw returns the configuration of a seed.
func draw(kind string, seed uint64) config {
	rng := rand.New(rand.NewPCG(seed/coverSeeds, uint64(crc32.ChecksumIEEE([]byte(kind)))))
	return config(pairwise.Cover(rng, alternatives(), coverSeeds)[seed%coverSeeds])
}

// with returns the configuration with the choices in a list such as "voters=5,tls=on". The word "plain" stands for
// the first alternative of every dimension.
func (c config) with(t *testing.T, choices string) config {
	t.Helper()
	c = maps.Clone(c)
	for choice := range strings.FieldsFuncSeq(choices, func(r rune) bool { return r == ',' }) {
		name, value, _ := strings.Cut(choice, "=")
		known := choice == "plain"
		for _, d := range alternatives() {
			if choice == "plain" {
				c[d.Name] = d.Values[0]
			} else if d.Name == name && slices.Contains(d.Values, value) {
				c[name], known = value, true
			}
		}
		require.True(t, known, "%q is not a choice; README.md lists them", choice)
	}
	return c
}

// supported returns the configuration without what the members' program cannot do.
func (c config) supported(t *testing.T, kind, program string) config {
	t.Helper()
	c = maps.Clone(c)
	for _, d := range dimensions() {
		if flags := strings.Fields(d.flags); len(flags) > 0 && c.on(d.name) && d.name != "small-memory" && !flagsOf(t, program)[flagName(flags[0])] {
			c[d.name] = "off"
		}
	}
	if c["distance"] == "far" { // the latest release loses leases at that distance
		c["mixed"] = "off"
	}
	if kind == "etcd" { // its learners end watches, and it forgets its tokens at a restart
		c["mixed"], c["learner"], c["tls"] = "off", "off", max(c["tls"], c["auth"])
	}
	return c
}

// in returns the configuration without what the runtime cannot do.
func (c config) in(simulated bool) config {
	c = maps.Clone(c)
	if simulated {
		c["simulated"], c["mixed"] = "on", "off"
	}
	return c
}

func (c config) on(name string) bool { return c[name] == "on" }

func (c config) voters() int {
	count, _ := strconv.Atoi(c["voters"])
	return count
}

// roundTrips returns the range of the round trips between two sites.
func (c config) roundTrips() (least, most time.Duration) {
	switch c["distance"] {
	case "regional":
		return 2 * time.Millisecond, 100 * time.Millisecond
	case "far":
		return 300 * time.Millisecond, 400 * time.Millisecond
	default:
		return 0, 0
	}
}

// scale returns the election timeout in seconds, by which every bound is multiplied. As etcd advises, the timeout
// is at least ten round trips.
func (c config) scale() time.Duration {
	_, most := c.roundTrips()
	return max(1, 10*most/time.Second)
}

// commitsEarly reports whether followers can apply a write before the leader has committed it.
func (c config) commitsEarly() bool {
	return c["distance"] != "near" && (c.voters() == 2 || c.voters() == 3) && !c.on("late-commit")
}

// scenarios returns how many faults and actions a cluster plays. Those of far members take longer.
func (c config) scenarios() int {
	if c.scale() > 1 {
		return 3
	}
	return 8
}

// String returns the choices as -config takes them.
func (c config) String() string {
	choices := []string{"plain"}
	for _, d := range alternatives() {
		if c[d.Name] != d.Values[0] {
			choices = append(choices, d.Name+"="+c[d.Name])
		}
	}
	return strings.Join(choices, ",")
}

// holders returns a placeholder for each process that can have a role. Any other word stands for itself.
func (c config) holders(kind, role string) []string {
	voters := []string{"leader", "2", "3", "4", "5"}[:c.voters()]
	nonvoters := slices.DeleteFunc([]string{"replica", "learner"}, func(name string) bool { return !c.on(name) })
	switch {
	case role == "follower":
		return voters[1:]
	case role == "most" && len(voters) < 3: // it would be all voters
		return nil
	case role == "voters":
		return voters
	case role == "nonvoter":
		return nonvoters
	case role == "all" && kind != "split":
		return append(voters, nonvoters...)
	default:
		return []string{role}
	}
}

// allows reports whether the named fault or action is possible in this configuration.
func (c config) allows(kind, scenario string) bool {
	words := strings.Split(scenario, ":")
	if slices.ContainsFunc(words, func(word string) bool { return len(c.holders(kind, word)) == 0 }) {
		return false
	}
	if effects()[words[0]] != nil { // a link needs two processes, whichever leads
		from, to := c.holders(kind, words[1]), c.holders(kind, words[2])
		return len(from) > 1 || !slices.Equal(from, to) || words[1] == "lease"
	}
	// The previous release neither detects wrong data nor gives advice on it.
	checked := !c.on("mixed") && kind != "etcd"
	switch words[0] {
	case "volume", "replace-member":
		return c.voters() >= 3
	case "raise-replicas": // with automatic membership, that is how members are added
		return c.voters() == 3 && !c.on("auto-membership")
	case "change-address": // of two voters, the one that has yet to restart is not reached
		return c.voters() != 2
	case "clock", "hung":
		return c.on("simulated")
	case "move", "swap-addresses": // the relay of real processes accepts connections at the old address, so that never looks vacant
		return c.on("simulated") && c.voters() >= 3
	case "rename": // with automatic membership, an empty process replaces the member of its name
		return checked && (words[1] == "new" || c.voters() > 1 && !c.on("auto-membership"))
	case "stranger": // a service takes it for its cluster's successor if half of its endpoints lead there
		return checked && c.voters() >= 3
	case "enable-auth": // it ends all tokens
		return c.on("auth") && c.on("tls") && (c.voters() != 2 || words[1] == "healthy")
	case "rolling-upgrade": // the latest release refuses compressed data, loses far leases, and promotes an operator's learner by itself
		return !c.on("simulated") && !c.on("compression") && c["distance"] != "far" &&
			(!c.on("auto-membership") || !c.on("learner"))
	case "slow-readers": // its values would fill a small quota, and its lists a thin link
		return checked && !c.on("small-quota") && !c.on("thin-links")
	case "rotate":
		return c.on("tls")
	case "fill-quota":
		return c.on("small-quota") && kind != "etcd"
	case "changed-bytes", "partial":
		return checked && c.voters() > 1
	case "copy", "late-volume":
		return checked
	default:
		return true
	}
}

// coverage returns a report of the pairs of choices, including the shape, that none of the rows has.
func coverage(kinds []string, rows []pairwise.Row) string {
	const shown = 40
	missed, total := pairwise.Missed(append(alternatives(), pairwise.Dimension{Name: "system", Values: kinds}), rows)
	text := fmt.Sprintf("%d clusters covered %d of %d pairs of choices", len(rows), total-len(missed), total)
	if len(missed) > shown && !timed() {
		missed = append(missed[:shown], "...")
	}
	if len(missed) > 0 {
		text += "; missed: " + strings.Join(missed, " ")
	}
	return text
}

func TestConsecutiveSeedsCoverEveryPair(t *testing.T) {
	t.Parallel()
	first := seed(t) / coverSeeds * coverSeeds
	var rows []pairwise.Row
	for i := range uint64(coverSeeds) {
		c := draw("split", first+i)
		require.Equal(t, c, config{}.with(t, c.String()))
		rows = append(rows, pairwise.Row(c))
	}
	missed, _ := pairwise.Missed(alternatives(), rows)
	require.Empty(t, missed)
}
