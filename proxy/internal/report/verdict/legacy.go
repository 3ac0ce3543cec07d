package verdict

import (
	"regexp"
	"strconv"
	"strings"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

var (
	legacyAlarm = regexp.MustCompile(`(NOSPACE|CORRUPT)(?: on ([^;]+))?`)
	legacyHub   = regexp.MustCompile(`watch-hub ("(?:[^"\\]|\\.)*") at `)
)

// LegacyCauses returns the causes in the reason of a process of release 0.6 or earlier, which sends only text.
// memberIDs has the IDs by name. The phrases are those of the releases, so they must not follow today's messages.
func LegacyCauses(reason string, memberIDs map[string]uint64) *consensusv1.Causes {
	has := func(phrase string) bool { return strings.Contains(reason, phrase) }
	stalled := has("linearizable reads time out")
	causes := &consensusv1.Causes{
		NoLeader:     has("etcdserver: no leader") || has("RAFT NO LEADER"),
		Stalled:      stalled,
		Degraded:     has("degraded: "),
		Faulty:       has("holdfast: member is unhealthy: "),
		LowDiskSpace: has("low on disk space"),
		Damaged:      has("the database is damaged"),
		Disputed:     has("neither side has a majority"),
		CutOff:       stalled || has(`leader "`) || has("no reachable node has a quorum"),
		NoHub:        has("no watch-hub delivers the cluster's changes"),
		Relayed:      has("proxies cannot reach"),
	}
	for _, match := range legacyAlarm.FindAllStringSubmatch(reason, -1) {
		id, named := memberIDs[match[2]]
		if !named || match[2] == "" {
			id, _ = strconv.ParseUint(match[2], 16, 64) // 0 if the alarm names no member
		}
		if match[1] == "NOSPACE" {
			causes.NoSpaceAlarms = append(causes.NoSpaceAlarms, id)
		} else {
			causes.CorruptAlarms = append(causes.CorruptAlarms, id)
		}
	}
	for _, match := range legacyHub.FindAllStringSubmatch(reason, -1) {
		if name, err := strconv.Unquote(match[1]); err == nil {
			causes.UnreachableHubs = append(causes.UnreachableHubs, name)
		}
	}
	return causes
}
