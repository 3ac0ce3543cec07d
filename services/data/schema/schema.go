// Package schema names the buckets and encodes the rows of the database that both a consensus node and the backup
// and migration commands use. It follows etcd's schema; see FORMAT.md.
package schema

import "encoding/binary"

// etcd's buckets.
const (
	Key            = "key"
	Meta           = "meta" // includes the progress of compactions, which resume after a restart
	Lease          = "lease"
	Alarm          = "alarm" // each key is an encoded AlarmMember; values are empty
	Cluster        = "cluster"
	Members        = "members"
	MembersRemoved = "members_removed"
	Auth           = "auth"      // holds AuthEnabled (one byte) and AuthRevision (8 bytes, big-endian)
	AuthUsers      = "authUsers" // maps names to authpb.User
	AuthRoles      = "authRoles" // maps names to authpb.Role
)

// Holdfast's own buckets.
//
//nolint:gosec // these are names, not credentials
const (
	// OwnMeta identifies a Holdfast database. Its row OwnMetaFormat holds the feature level.
	OwnMeta          = "holdfast_meta"
	OwnLease         = "holdfast_lease"          // the lease sequence and the lease-service membership
	OwnAuth          = "holdfast_auth"           // the auth revision at which auth was last enabled
	OwnAuthPasswords = "holdfast_auth_passwords" // by user: the revision at which the password was set
	OwnAuthTokens    = "holdfast_auth_tokens"    // by token hash: the expiry in Unix milliseconds, then the user
	OwnImport        = "holdfast_import"         // the state of an import
	OwnImportParts   = "holdfast_import_parts"   // the received parts of a Changes message, by big-endian number
	OwnBases         = "holdfast_bases"          // compacted rows of Key that are the base of a compressed row
	OwnBaseUses      = "holdfast_base_uses"      // the number of rows that need each base
)

// Rows of Meta, Auth and OwnMeta.
const (
	MetaConsistentIndex  = "consistent_index"
	MetaScheduledCompact = "scheduledCompactRev"
	MetaFinishedCompact  = "finishedCompactRev"
	AuthEnabled          = "authEnabled"
	AuthRevision         = "authRevision"
	OwnMetaFormat        = "format"
)

// Buckets returns all buckets. Tests check that a node names no other, and that a restore from a backup handles each.
func Buckets() []string {
	return []string{
		Key, Meta, Lease, Alarm, Cluster, Members, MembersRemoved, Auth, AuthUsers, AuthRoles,
		OwnMeta, OwnLease, OwnAuth, OwnAuthPasswords, OwnAuthTokens, OwnImport, OwnImportParts, OwnBases, OwnBaseUses,
	}
}

const (
	revisionBytes   = 17 // main, big-endian | '_' | sub, big-endian
	tombstoneSuffix = 't'
)

// AppendRevision appends the key under which a change is stored in the bucket Key. The compaction rows of Meta
// have values of that form. The byte order is the order of revisions.
func AppendRevision(dst []byte, main, sub int64, tombstone bool) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(main))
	dst = append(dst, '_')
	dst = binary.BigEndian.AppendUint64(dst, uint64(sub))
	if tombstone {
		dst = append(dst, tombstoneSuffix)
	}
	return dst
}

// ParseRevision is the inverse of AppendRevision. ok is false for malformed input.
func ParseRevision(b []byte) (main, sub int64, tombstone, ok bool) {
	tombstone = len(b) == revisionBytes+1 && b[revisionBytes] == tombstoneSuffix
	if !tombstone && len(b) != revisionBytes {
		return 0, 0, false, false
	}
	main, sub = int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[9:]))
	return main, sub, tombstone, b[8] == '_' && main >= 0 && sub >= 0
}
