package migration

import (
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// revisionMax leaves headroom for future revisions, and for future versions of a key.
const revisionMax = math.MaxInt64 / 2

// Changes is a validated migrationv1.Changes message. Applying it cannot fail.
type Changes struct {
	// Auth is nil if the users and roles stay as they are.
	Auth *auth.Replacement
	// Base is the source's compact revision, up to which the imported history has gaps. Sparse holds the
	// writes at or below Base, one slice per revision. Once they are applied, the key space must be advanced
	// to revision SkipTo, unless that is 0.
	Base, SkipTo int64
	Sparse       [][]mvcc.Write
	// Revisions holds the writes above Base, one slice per revision, without gaps.
	Revisions [][]mvcc.Write
	// Compact is the revision to compact at. It is not above the cluster's revision after these changes.
	Compact int64

	ReplaceLeases bool
	Revoked       []int64
	Granted       []*migrationv1.Lease

	// Progress is nil if it stays as it is.
	Progress *migrationv1.Progress
	// CurrentAt is the argument for Import.SetCurrentAt.
	CurrentAt uint64
}

// Parse decodes and validates the changes to a cluster that is at revision head. base is the import's base
// revision so far: the source's compact revision, up to which history may have gaps. Its errors are gRPC
// statuses.
func Parse(message []byte, head, base int64) (*Changes, error) {
	m := &migrationv1.Changes{}
	if proto.Unmarshal(message, m) != nil {
		return nil, Invalid("the changes cannot be decoded")
	}
	c := &Changes{
		Base: max(base, m.GetBaseRevision()), Compact: m.GetCompactRevision(), Progress: m.GetProgress(),
		ReplaceLeases: m.GetReplaceLeases(), Revoked: m.GetRevokedLeases(), Granted: m.GetGrantedLeases(),
		CurrentAt: m.GetCurrentAtSequence(),
	}
	if a := m.GetAuth(); a != nil {
		var err error
		if c.Auth, err = auth.ParseReplacement(a.GetEnabled(), a.GetRevision(), a.GetUsers(), a.GetRoles()); err != nil {
			return nil, Invalid("%s", err)
		}
	}
	for _, l := range c.Granted {
		if l.GetId() == 0 || l.GetTtlS() <= 0 || l.GetTtlS() > lease.TTLMaxS {
			return nil, Invalid("lease %x has a TTL of %d s: the ID must not be 0, and the TTL must be positive and within etcd's limit", l.GetId(), l.GetTtlS())
		}
	}
	if err := c.parseRevisions(m, head); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Changes) parseRevisions(m *migrationv1.Changes, head int64) error {
	if c.Base > revisionMax {
		return Invalid("base revision %d is too large", c.Base)
	}
	completeBase := func() {
		if m.GetBaseComplete() && head < c.Base {
			head, c.SkipTo = c.Base, c.Base
		}
	}
	for _, r := range m.GetRevisions() {
		sparse := r.GetRevision() <= c.Base
		if !sparse {
			completeBase()
		}
		if r.GetRevision() <= head || !sparse && (r.GetRevision() != head+1 || head < c.Base) {
			return Invalid("revision %d follows revision %d", r.GetRevision(), head)
		}
		writes, err := parseRevision(r, sparse)
		if err != nil {
			return err
		}
		if head = r.GetRevision(); sparse {
			c.Sparse, c.SkipTo = append(c.Sparse, writes), head
		} else {
			c.Revisions = append(c.Revisions, writes)
		}
	}
	completeBase()
	if c.Compact > head {
		return Invalid("compact revision %d is above revision %d", c.Compact, head)
	}
	return nil
}

func parseRevision(r *migrationv1.Revision, sparse bool) ([]mvcc.Write, error) {
	if len(r.GetChanges()) == 0 {
		return nil, Invalid("revision %d has no changes", r.GetRevision())
	}
	writes := make([]mvcc.Write, len(r.GetChanges()))
	last := mvcc.Revision{Main: r.GetRevision(), Sub: -1}
	for i, change := range r.GetChanges() {
		w := &writes[i]
		w.Rev, w.Tombstone = mvcc.Revision{Main: r.GetRevision(), Sub: change.GetSubRevision()}, change.GetDeleted()
		if len(change.GetKey()) == 0 || !sparse && w.Rev.Sub != int64(i) {
			return nil, Invalid("change %d of revision %d has no key, or the wrong sub revision", i, r.GetRevision())
		}
		if w.Tombstone {
			w.Key = string(change.GetKey())
		} else {
			w.KV = &mvccpb.KeyValue{
				Key: change.GetKey(), Value: change.GetValue(), Lease: change.GetLease(),
				CreateRevision: change.GetCreateRevision(), ModRevision: r.GetRevision(), Version: change.GetVersion(),
			}
		}
		if mvcc.CheckStored(last, w.Rev, w.Tombstone, w.KeyValue()) != nil || !w.Tombstone && (w.KV.CreateRevision < 1 || w.KV.Version > revisionMax) {
			return nil, Invalid("change %d of revision %d is out of order, or has an impossible version or create revision", i, r.GetRevision())
		}
		last = w.Rev
	}
	return writes, nil
}
