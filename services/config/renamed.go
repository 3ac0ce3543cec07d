package config

import (
	"slices"
	"strconv"
	"strings"
)

const experimental = "experimental-"

// graduatedFlags had the prefix "experimental-" in etcd 3.4, 3.5 or 3.6.
const graduatedFlags = `
backend-bbolt-freelist-type bootstrap-defrag-threshold-megabytes compact-hash-check-time compaction-batch-limit
compaction-sleep-interval corrupt-check-time distributed-tracing-address distributed-tracing-instance-id
distributed-tracing-sampling-rate distributed-tracing-service-name downgrade-check-time enable-distributed-tracing
max-learners memory-mlock peer-skip-client-san-verification snapshot-catchup-entries warning-apply-duration
warning-unary-request-duration watch-progress-notify-interval`

// renamedFlags maps the old names of etcd's flags to the current ones.
func renamedFlags() map[string]string {
	names := map[string]string{experimental + "snapshot-catch-up-entries": "snapshot-catchup-entries"} // etcd 3.6's file key
	for name := range strings.FieldsSeq(graduatedFlags) {
		names[experimental+name] = name
	}
	return names
}

// gateFlags maps etcd's old boolean flags to the feature gates that replaced them.
func gateFlags() map[string]string {
	return map[string]string{
		experimental + "compact-hash-check-enabled":        "CompactHashCheck",
		experimental + "enable-lease-checkpoint":           "LeaseCheckpoint",
		experimental + "enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
		experimental + "initial-corrupt-check":             "InitialCorruptCheck",
		experimental + "set-member-localaddr":              "SetMemberLocalAddr",
		experimental + "stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
		experimental + "txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
	}
}

// rename replaces the settings that have an old name with their successors, and merges all feature
// gates into one setting. A setting under the current name takes precedence.
func (p *parser) rename(settings []setting) (out []setting) {
	renamed, gateOf := renamedFlags(), gateFlags()
	gates := setting{flag: p.all.Lookup(flagGates)}
	var oldGates, newGates []string
	for _, set := range settings {
		successor, gate := p.all.Lookup(renamed[set.flag.Name]), gateOf[set.flag.Name]
		switch {
		case set.flag == gates.flag:
			newGates, gates.from = append(newGates, set.value), set.from
		case gate != "":
			on, err := strconv.ParseBool(strings.ToLower(set.value))
			if err != nil {
				p.invalid(set, "it must be true or false")
				continue
			}
			p.warn("%s is deprecated: use --feature-gates=%s=%t", set.from, gate, on)
			oldGates = append(oldGates, gate+"="+strconv.FormatBool(on))
			if newGates == nil {
				gates.from = set.from
			}
		case successor == nil:
			out = append(out, set)
		case given(settings, successor):
			p.warn("%s is ignored because its successor, %s, is set too", set.from, successor.Name)
		default:
			p.warn("%s is deprecated: use --%s", set.from, successor.Name)
			out = append(out, setting{successor, set.value, set.from})
		}
	}
	if gates.from != "" {
		gates.value = strings.Join(slices.Concat(oldGates, newGates), ",")
		out = append(out, gates)
	}
	return out
}
