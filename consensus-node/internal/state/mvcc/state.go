package mvcc

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// State is the mutable key space. It is not safe for concurrent use, but its Views are.
type State struct {
	snapshot
	view   *View // cached View of the current state; nil until requested
	sweep  sweep
	freed  freed
	writer writer
}

// New returns an empty key space at revision 1, never compacted.
func New() *State {
	return &State{
		tree: newTree(), rev: 1, compact: -1,
		freed: freed{max: freedMax, swept: -1, gone: -1},
	}
}

// View returns an immutable snapshot of the key space without copying its contents. It returns the
// same View until the State changes.
func (s *State) View() *View {
	if s.view == nil {
		s.view = &View{snapshot: s.snapshot}
		s.view.tree = s.tree.snapshot()
	}
	return s.view
}

// Leased calls fn for every key that is attached to a lease, in key order. It is used to rebuild
// the lease table after a restart.
func (s *State) Leased(fn func(key string, lease int64)) {
	s.tree.ascend("", func(key string, h history) bool {
		if h.lease != 0 {
			fn(strings.Clone(key), h.lease)
		}
		return true
	})
}

// Leases reports which leases exist at the current log position.
type Leases interface{ Exists(id int64) bool }

// Env holds the inputs of a write other than the State and the request.
type Env struct {
	Values Values
	Leases Leases // nil means that no leases exist
	// SkipReads omits the reads that only serve the response: range results and previous
	// key-values. Put and Txn then return a nil response. It does not affect what is written, and
	// is meant for nodes on which no client waits for the response.
	SkipReads bool
}

// Write is one entry of etcd's "key" bucket: the encoded KeyValue, stored under the bucket key for
// Rev and Tombstone.
type Write struct {
	Rev       Revision
	Tombstone bool
	// Key is set instead of KV for a tombstone, because one request may create millions of them.
	Key string
	KV  *mvccpb.KeyValue
}

// KeyValue returns the key-value to store. For a tombstone it contains only the key.
func (w *Write) KeyValue() *mvccpb.KeyValue {
	if w.KV != nil {
		return w.KV
	}
	return &mvccpb.KeyValue{Key: []byte(w.Key)}
}

// Event is one change as watchers see it.
type Event struct {
	Type mvccpb.Event_EventType
	// Kv is as in etcd's event: for a deletion it holds the key and mod revision. In Effects it is
	// nil for a deletion, whose key is in the corresponding Write.
	Kv *mvccpb.KeyValue
	// PrevKv is the key-value before this main revision, if the request had to read it anyway. Nil
	// does not imply that the key was absent.
	PrevKv *mvccpb.KeyValue
	// Prev is the key's last revision before this main revision. It is zero if the key did not
	// exist or, in History, if that revision is compacted.
	Prev Revision
}

// creates reports whether the event creates the key. As in etcd, such an event has no previous
// key-value, even if the same main revision deleted the key first.
func (e Event) creates() bool {
	return e.Type == mvccpb.Event_PUT && e.Kv.CreateRevision == e.Kv.ModRevision
}

// LeaseKey identifies the attachment of a key to a lease.
type LeaseKey struct {
	ID  int64
	Key []byte
}

// Effects describes the changes of one write request, for the caller to store and publish. All
// slices are in sub revision order. The caller owns them, except that for a single change Writes
// and Events are valid only until the State's next write.
type Effects struct {
	Revision int64 // main revision of the changes; 0 if there are none
	Writes   []Write
	Events   []Event
	// Detach and Attach are the net lease changes of the request, so a key appears at most once in
	// each. Detach must be applied first.
	Detach, Attach []LeaseKey
	// Ops counts the executed operations, including those that changed nothing.
	Ops Ops
}

// Put stores a key-value. The response header contains the revision. With SkipReads the response
// is nil.
//
// It returns, in etcd's order, ErrGRPCLeaseNotFound and then ErrGRPCKeyNotFound for ignore_value or
// ignore_lease on a key that does not exist.
func (s *State) Put(req *pb.PutRequest, env Env) (*pb.PutResponse, Effects, error) {
	if err := s.checkPut(req, env.Leases); err != nil {
		return nil, Effects{}, err
	}
	w := s.write(env)
	resp, err := w.put(req)
	if err != nil {
		return nil, Effects{}, err
	}
	return resp, w.finish(), nil
}

// DeleteRange deletes the keys in a range, assigning sub revisions in key order. The revision does
// not advance if nothing is deleted.
func (s *State) DeleteRange(req *pb.DeleteRangeRequest, env Env) (*pb.DeleteRangeResponse, Effects, error) {
	w := s.write(env)
	resp, err := w.deleteRange(req)
	if err != nil {
		return nil, Effects{}, err
	}
	return resp, w.finish(), nil
}

// DeleteKeys deletes the keys of a revoked lease in one revision, skipping those that do not exist. keys
// must be sorted. Effects.Detach is empty, because the caller removes the lease with all its attachments.
func (s *State) DeleteKeys(keys []string) Effects {
	w := s.write(Env{})
	w.reserve(len(keys))
	s.tree.updateEach(keys, func(key string, h history) history {
		if h.last.tombstone() {
			return h
		}
		w.ops.Deletes++
		return w.remove(key, &h, nil)
	})
	return w.finish()
}

// checkPut checks the preconditions of a put, standalone or in a Txn, against the state.
func (s *snapshot) checkPut(req *pb.PutRequest, leases Leases) error {
	if req.Lease != 0 && (leases == nil || !leases.Exists(req.Lease)) {
		return rpctypes.ErrGRPCLeaseNotFound
	}
	if req.IgnoreValue || req.IgnoreLease {
		if s.lookup(req.Key).last.tombstone() {
			return rpctypes.ErrGRPCKeyNotFound
		}
	}
	return nil
}
