package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// etcdGates returns the feature gates of etcd 3.7, each with the value that matches Holdfast's
// fixed behavior in a service that does not support the gate.
func etcdGates() map[string]bool {
	return map[string]bool{
		"AllAlpha": false, "AllBeta": false, "CompactHashCheck": false, "InitialCorruptCheck": false,
		"FastLeaseKeepAlive": true, "LeaseCheckpoint": true, "LeaseCheckpointPersist": true, "PriorityRequest": true,
		"SetMemberLocalAddr": false, "StopGRPCServiceOnDefrag": false, "TxnModeWriteWithSharedBuffer": true,
	}
}

// FeatureGates is the pflag.Value of --feature-gates, in the form Name=true|false,... All supported
// gates are disabled by default.
type FeatureGates struct {
	supported []string
	on        map[string]bool
}

// NewFeatureGates returns a FeatureGates that supports the named gates.
func NewFeatureGates(supported ...string) *FeatureGates {
	return &FeatureGates{supported: supported, on: map[string]bool{}}
}

// Enabled reports whether the named gate is enabled.
func (g *FeatureGates) Enabled(name string) bool { return g.on[name] }

// Set replaces the state of the gates. It returns an error for an unknown gate, a malformed entry,
// or an unsupported etcd gate whose value differs from Holdfast's fixed behavior.
func (g *FeatureGates) Set(text string) error {
	on := map[string]bool{}
	for entry := range strings.SplitSeq(text, ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" {
			continue
		}
		name, value, _ := strings.Cut(entry, "=")
		open, err := strconv.ParseBool(strings.TrimSpace(value))
		name = strings.TrimSpace(name)
		stands, known := etcdGates()[name]
		switch {
		case !known:
			return fmt.Errorf("unknown feature gate %q: the supported gates are %s", name, strings.Join(g.supported, ", "))
		case err != nil:
			return fmt.Errorf("%q must be %s=true or %s=false", entry, name, name)
		case slices.Contains(g.supported, name):
			on[name] = open
		case open != stands:
			return fmt.Errorf("the etcd feature gate %s is always %t in Holdfast", name, stands)
		}
	}
	g.on = on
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
