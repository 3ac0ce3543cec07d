package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// gate is a feature gate of etcd 3.7.
type gate struct {
	name string
	// fixed is the value that describes Holdfast's behaviour, and reason explains why the other value
	// has no effect. Neither applies to a gate that the program supports.
	fixed  bool
	reason string
}

// gateAllAlpha sets every supported gate that is not named itself, as all of them are alpha in etcd.
const gateAllAlpha = "AllAlpha"

func etcdGates() []gate {
	const unsupported = "this program runs no corruption checks"
	const checkpoints = "a lease is always checkpointed once an outage has restarted its TTL"
	return []gate{
		{gateAllAlpha, false, ""},
		{"AllBeta", true, "etcd's beta gates select optimizations of its own code"},
		{"CompactHashCheck", false, unsupported},
		{"FastLeaseKeepAlive", true, "it tunes etcd's own keepalive path"},
		{"InitialCorruptCheck", false, unsupported},
		{"LeaseCheckpoint", true, checkpoints},
		{"LeaseCheckpointPersist", true, checkpoints},
		{"PriorityRequest", true, "it tunes etcd's own overload control"},
		{"SetMemberLocalAddr", false, "the operating system's routes select the source address of peer connections"},
		{"StopGRPCServiceOnDefrag", false, "a member keeps serving while it defragments"},
		{"TxnModeWriteWithSharedBuffer", true, "it tunes a buffer that only etcd has"},
	}
}

// FeatureGates is the pflag.Value of --feature-gates, in the form Name=true|false,... All supported
// gates are disabled by default.
type FeatureGates struct {
	supported []string
	on        map[string]bool
	notes     []string // about the gates that have no effect
}

// NewFeatureGates returns a FeatureGates that supports the named gates.
func NewFeatureGates(supported ...string) *FeatureGates {
	return &FeatureGates{supported: supported, on: map[string]bool{}}
}

// Enabled reports whether the named gate is enabled.
func (g *FeatureGates) Enabled(name string) bool { return g.on[name] }

// Set replaces the state of the gates. It accepts every gate of etcd 3.7, in any letter case, and
// returns an error that lists the unknown gates and malformed entries.
func (g *FeatureGates) Set(text string) error {
	gates, given := etcdGates(), map[string]bool{}
	var problems []error
	for entry := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(entry, "=")
		name = strings.TrimSpace(name)
		on, err := strconv.ParseBool(strings.ToLower(strings.TrimSpace(value)))
		switch i := slices.IndexFunc(gates, func(known gate) bool { return strings.EqualFold(known.name, name) }); {
		case strings.TrimSpace(entry) == "":
		case i < 0:
			problems = append(problems, fmt.Errorf("unknown feature gate %q: the supported gates are %s", name, strings.Join(g.supported, ", ")))
		case err != nil:
			problems = append(problems, fmt.Errorf("%q must be %s=true or %s=false", strings.TrimSpace(entry), name, name))
		default:
			given[gates[i].name] = on
		}
	}
	if len(problems) > 0 {
		return Join(problems...)
	}
	g.on, g.notes = map[string]bool{}, nil
	for _, known := range gates {
		switch on, named := given[known.name]; {
		case slices.Contains(g.supported, known.name):
			g.on[known.name] = on || !named && given[gateAllAlpha]
		case named && on != known.fixed && known.name != gateAllAlpha:
			g.notes = append(g.notes, fmt.Sprintf("feature gate %s=%t is ignored: %s", known.name, on, known.reason))
		}
	}
	return nil
}

// String returns the enabled gates in the syntax that Set accepts.
func (g *FeatureGates) String() string {
	var entries []string
	for _, name := range g.supported {
		if g.on[name] {
			entries = append(entries, name+"=true")
		}
	}
	return strings.Join(entries, ",")
}

// Type returns the placeholder shown in the help text.
func (g *FeatureGates) Type() string { return "name=true|false,..." }
