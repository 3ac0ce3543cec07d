package replay

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
)

// keyspace is a summary of the keys at one revision. Its hash covers each key's value, version, lease,
// and create and mod revision. Unlike HashKV it does not depend on compaction.
type keyspace struct {
	keys map[keyID]keySummary
	// hash is the sum of the keys' hashes.
	hash uint64
}

type keySummary struct {
	hash            uint64
	create, version int64
}

func newKeyspace() *keyspace { return &keyspace{keys: map[keyID]keySummary{}} }

// readKeyspace summarizes a snapshot's database as of a revision, which must not be compacted.
func readKeyspace(file *os.File, revision int64) (*keyspace, error) {
	k := newKeyspace()
	return k, follow.ViewDatabase(file, func(tx *bbolt.Tx) error {
		revisions := follow.RevisionsOf(tx)
		return revisions.ForEach(func(key, value []byte) error {
			event, err := revisions.Event(key, value)
			if kv := event.GetKv(); len(kv.GetKey()) > 0 && kv.GetModRevision() <= revision { // skip the keyless row that a restore with --bump-revision writes
				k.set(event)
			}
			return err
		})
	})
}

// set applies an event and returns the key's previous summary, which is zero for a new key.
func (k *keyspace) set(event *mvccpb.Event) keySummary {
	kv := event.GetKv()
	name, value := sha256.Sum256(kv.GetKey()), sha256.Sum256(kv.GetValue())
	id := keyID(name[:])
	previous := k.keys[id]
	if k.hash -= previous.hash; event.GetType() == mvccpb.Event_DELETE {
		delete(k.keys, id)
		return previous
	}
	fields := append(name[:], value[:]...)
	for _, n := range [...]int64{kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease()} {
		fields = binary.BigEndian.AppendUint64(fields, uint64(n))
	}
	sum := sha256.Sum256(fields)
	k.keys[id] = keySummary{binary.BigEndian.Uint64(sum[:]), kv.GetCreateRevision(), kv.GetVersion()}
	k.hash += binary.BigEndian.Uint64(sum[:])
	return previous
}

func (k *keyspace) setAll(events []*mvccpb.Event) {
	for _, event := range events {
		k.set(event)
	}
}

// descendsFrom reports whether each key that was created by a revision is in the key space of that revision, with
// the same contents or an earlier version.
func (k *keyspace) descendsFrom(earlier *keyspace, revision int64) bool {
	for id, now := range k.keys {
		then := earlier.keys[id]
		if now.create <= revision && now != then && (now.create != then.create || now.version <= then.version) {
			return false
		}
	}
	return true
}

// advance applies a revision. It returns an error if an event does not follow from the earlier ones.
func (k *keyspace) advance(r follow.Record, leases map[int64]int64) error {
	for i, event := range r.Events {
		kv, previous := event.GetKv(), k.set(event)
		if previous.version == 0 {
			previous.create = r.Revision
		}
		_, granted := leases[kv.GetLease()]
		switch put := event.GetType() == mvccpb.Event_PUT; {
		case put && (kv.GetVersion() != previous.version+1 || kv.GetCreateRevision() != previous.create):
			return fmt.Errorf("event %d of revision %d does not follow the key's previous version", i, r.Revision)
		case put && kv.GetLease() != 0 && !granted:
			return fmt.Errorf("event %d of revision %d uses lease %x, which was not granted", i, r.Revision, kv.GetLease())
		}
	}
	return nil
}
