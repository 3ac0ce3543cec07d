package history

import (
	"hash/maphash"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Version identifies one version of a key. The zero Version is a key that does not exist.
type Version struct {
	// Created, Modified and Number are the key's create revision, mod revision and version.
	Created, Modified, Number int64
	// Sum is a hash that covers the value and the lease.
	Sum uint64
}

var sumSeed = maphash.MakeSeed()

// VersionOf returns the version of a key, which may be nil. Its Sum is valid only within this process.
func VersionOf(kv *mvccpb.KeyValue) Version {
	if kv == nil {
		return Version{}
	}
	return Version{
		Created: kv.GetCreateRevision(), Modified: kv.GetModRevision(), Number: kv.GetVersion(),
		Sum: maphash.Bytes(sumSeed, kv.GetValue()) ^ uint64(kv.GetLease()),
	}
}

// CanFollow reports whether one history can have a key as then at revision thenAt, and as now at
// revision nowAt, which is no earlier. Undo, backups and standbys all decide by it whether a cluster
// continues a history.
func CanFollow(then Version, thenAt int64, now Version, nowAt int64) bool {
	switch {
	case now == Version{}: // a deletion needs a revision in between
		return then == now || nowAt > thenAt
	case now.Modified <= thenAt:
		return now == then
	case now.Created <= thenAt:
		return now.Created == then.Created && now.Number > then.Number
	}
	return true
}
