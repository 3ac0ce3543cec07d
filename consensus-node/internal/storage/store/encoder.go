package store

import (
	"strings"

	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/delta"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// encoder is a delta.Encoder that follows the permissions in a database. The size of a compressed row says how much its
// value resembles its base, so the two must have the same readers.
type encoder struct {
	delta.Encoder
	// authRevision identifies the permissions that the Encoder follows. It is empty while auth is disabled.
	authRevision string
}

// followPermissions restricts the choice of bases to what the permissions in tx allow. It reads the users and roles only
// if they have changed.
func (e *encoder) followPermissions(tx *bbolt.Tx) {
	revision := ""
	if b := tx.Bucket([]byte(schema.Auth)); b != nil && isAuthEnabled(b.Get([]byte(schema.AuthEnabled))) {
		revision = "enabled at " + string(b.Get([]byte(schema.AuthRevision)))
	}
	if revision == e.authRevision {
		return
	}
	e.authRevision = revision
	table, err := auth.Restore(func(bucket string, fn func(key, value []byte) error) error {
		if b := tx.Bucket([]byte(bucket)); b != nil && !strings.HasPrefix(bucket, OwnPrefix) { // no tokens
			return b.ForEach(fn)
		}
		return nil
	})
	switch {
	case err != nil: // a verification reports the damage
		e.Restrict(func(_, _ []byte) bool { return false })
	case table.View().Restricted():
		e.Restrict(table.View().Partition().Together)
	default:
		e.Restrict(nil)
	}
}
