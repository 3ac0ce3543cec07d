package mvcc

import (
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// EachChange calls fn for every change that the index holds, by key and then by revision, until fn returns false.
// kv has no value, and a lease only in a key's last change. It is valid only during the call.
func (v *View) EachChange(fn func(rev Revision, tombstone bool, kv *mvccpb.KeyValue) bool) {
	var kv mvccpb.KeyValue
	v.tree.ascend("", func(key string, h history) bool {
		kv.Key, kv.Lease = append(kv.Key[:0], key...), 0
		for rest := h.records; len(rest) > 0; {
			var r record
			if r, rest = rest.first(); len(rest) == 0 {
				kv.Lease = h.lease
			}
			kv.CreateRevision, kv.Version = r.create, r.version
			if !fn(r.rev, r.tombstone(), &kv) {
				return false
			}
		}
		return true
	})
}

// EachRevision calls fn for every revision that the index holds of the keys with a prefix, in key order,
// until fn returns false. current is true for the revision that a read of the view returns. Compaction
// may remove older revisions meanwhile.
func (v *View) EachRevision(prefix string, fn func(key string, rev Revision, current bool) bool) {
	v.tree.ascend(prefix, func(key string, h history) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		more := true
		h.between(0, v.rev, func(r record) bool {
			more = fn(key, r.rev, r == h.last && !r.tombstone())
			return more
		})
		return more
	})
}

// RevisionAt returns the revision under which the value that a key had at main is stored, or the zero Revision if the key did not
// exist then. It returns ErrGRPCFutureRev or ErrGRPCCompacted as Range does.
func (v *View) RevisionAt(key []byte, main int64) (Revision, error) {
	main, err := v.readRevision(main)
	if h := v.lookup(key); err == nil {
		if r, exists := h.at(main); exists {
			return r.rev, nil
		}
	}
	return Revision{}, err
}
