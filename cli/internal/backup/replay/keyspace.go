package replay

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// keyspace is a summary of the keys at one revision. Its hash covers each key's value, version, lease,
// and create and mod revision. Unlike HashKV it does not depend on compaction.
type keyspace struct {
	keys map[keyID]history.Version
	// hash is the sum of the keys' hashes.
	hash uint64
}

func newKeyspace() *keyspace { return &keyspace{keys: map[keyID]history.Version{}} }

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

// set applies an event and returns the key's previous version, which is zero for a new key.
func (k *keyspace) set(event *mvccpb.Event) history.Version {
	kv := event.GetKv()
	name, value := sha256.Sum256(kv.GetKey()), sha256.Sum256(kv.GetValue())
	id := keyID(name[:])
	previous := k.keys[id]
	k.hash -= previous.Sum
	if event.GetType() == mvccpb.Event_DELETE {
		delete(k.keys, id)
		return previous
	}
	fields := append(name[:], value[:]...)
	for _, n := range [...]int64{kv.GetCreateRevision(), kv.GetModRevision(), kv.GetVersion(), kv.GetLease()} {
		fields = binary.BigEndian.AppendUint64(fields, uint64(n))
	}
	sum := sha256.Sum256(fields)
	k.keys[id] = history.Version{
		Created: kv.GetCreateRevision(), Modified: kv.GetModRevision(), Number: kv.GetVersion(),
		Sum: binary.BigEndian.Uint64(sum[:]),
	}
	k.hash += binary.BigEndian.Uint64(sum[:])
	return previous
}

func (k *keyspace) setAll(events []*mvccpb.Event) {
	for _, event := range events {
		k.set(event)
	}
}

// relation says how well keys agree with those at an earlier revision. Each value implies those from compatible on.
type relation int

const (
	contradicting relation = iota // a key cannot follow from the earlier ones
	compatible                    // each key can
	sharing                       // one key is identical
	equal                         // all keys are identical, and there is one
)

// relationTo compares the keys with those at an earlier revision.
func (k *keyspace) relationTo(earlier *keyspace, revision int64) relation {
	found := compatible
	for id, now := range k.keys {
		if !history.CanFollow(earlier.keys[id], revision, now, max(revision, now.Modified)) {
			return contradicting
		}
		if earlier.keys[id] == now {
			found = sharing
		}
	}
	if found == sharing && k.hash == earlier.hash {
		return equal
	}
	return found
}

// advance applies a revision. It returns an error if an event does not follow from the earlier ones.
func (k *keyspace) advance(r follow.Record, leases map[int64]int64) error {
	for i, event := range r.Events {
		kv, previous := event.GetKv(), k.set(event)
		if previous.Number == 0 {
			previous.Created = r.Revision
		}
		_, granted := leases[kv.GetLease()]
		switch put := event.GetType() == mvccpb.Event_PUT; {
		case put && (kv.GetVersion() != previous.Number+1 || kv.GetCreateRevision() != previous.Created):
			return fmt.Errorf("event %d of revision %d does not follow the key's previous version", i, r.Revision)
		case put && kv.GetLease() != 0 && !granted:
			return fmt.Errorf("event %d of revision %d uses lease %x, which was not granted", i, r.Revision, kv.GetLease())
		}
	}
	return nil
}
