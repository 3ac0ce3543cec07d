package usage

import (
	"cmp"
	"maps"
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// watchGroupsMax is the number of groups of watches in a report.
const watchGroupsMax = 500

// Watches are the open watches of a proxy.
type Watches interface {
	// HasWatchStreams reports cheaply whether there may be any.
	HasWatchStreams() bool
	// EachWatch calls visit with the first key and the lag in revisions of each watch. visit must not block.
	EachWatch(visit func(client Client, key string, lag uint64))
}

// groupWatches groups watches by client and by depth segments of their first key.
func groupWatches(watches Watches, depth int) []*statusv1.WatchGroup {
	var groups watchGroups
	watches.EachWatch(func(client Client, key string, lag uint64) {
		if key == LowestKey {
			key = ""
		}
		groups.add(client, api.KeyPrefix(key, depth), 1, lag)
	})
	return groups.worst()
}

type (
	// watchGroups adds up watches. The zero value is empty.
	watchGroups map[watchGroup]watchTotals
	watchGroup  struct {
		client Client
		prefix string
	}
	watchTotals struct{ count, lag uint64 }
)

func (g *watchGroups) add(client Client, prefix string, count, lag uint64) {
	if *g == nil {
		*g = watchGroups{}
	}
	group := watchGroup{client, prefix}
	sum := (*g)[group]
	(*g)[group] = watchTotals{sum.count + count, max(sum.lag, lag)}
}

// worst returns up to watchGroupsMax groups, by lag and then by size.
func (g *watchGroups) worst() (list []*statusv1.WatchGroup) {
	all := *g
	order := slices.SortedFunc(maps.Keys(all), func(a, b watchGroup) int {
		x, y := all[a], all[b]
		return cmp.Or(cmp.Compare(y.lag, x.lag), cmp.Compare(y.count, x.count), cmp.Compare(a.prefix, b.prefix), cmp.Compare(a.client.Address, b.client.Address))
	})
	for _, group := range order[:min(len(order), watchGroupsMax)] {
		list = append(list, &statusv1.WatchGroup{Client: group.client.cut().proto(), Prefix: []byte(group.prefix), Count: all[group].count, Lag: all[group].lag})
	}
	return list
}
