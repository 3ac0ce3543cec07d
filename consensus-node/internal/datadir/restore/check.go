package restore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// A saved snapshot is a database, whose size is a multiple of sectorBytes, followed by its SHA-256.
const sectorBytes = 512

func hasHash(size int64) bool { return size%sectorBytes == sha256.Size }

func refuse(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...))
}

// checkHash verifies the hash at the end of the file, unless skip is set.
func checkHash(path string, skip bool) error {
	file, err := os.Open(path)
	if err != nil {
		return unreadable(path, err)
	}
	defer func() { _ = file.Close() }() // read-only
	info, err := file.Stat()
	switch {
	case err != nil:
		return unreadable(path, err)
	case !info.Mode().IsRegular():
		return refuse("snapshot %s is not a regular file: pass the file written by \"etcdctl snapshot save\"", path)
	case skip:
		return nil
	case !hasHash(info.Size()):
		return refuse("snapshot %s has no hash at its end: it is truncated, save it again; "+
			"if it is a member's database, leave it beside that member's log and add --skip-hash-check", path)
	}
	sum := sha256.New()
	if _, err := io.CopyN(sum, file, info.Size()-sha256.Size); err != nil {
		return unreadable(path, err)
	}
	want, err := io.ReadAll(file)
	if err != nil {
		return unreadable(path, err)
	}
	if got := sum.Sum(nil); !bytes.Equal(got, want) {
		return refuse("snapshot %s is damaged: expected sha256 %x, got %x; save it again", path, want, got)
	}
	return nil
}

// CopyAgainHint is the remedy for a damaged database that may have been copied while it changed.
const CopyAgainHint = "if the file was copied from a running member, copy it again from a stopped member or a " +
	"volume snapshot, or use a saved snapshot or a backup"

func unreadable(path string, err error) error {
	switch {
	case errors.Is(err, store.ErrUnreadable):
		return failure.Wrap(failure.Config, "snapshot "+path+" cannot be restored",
			fmt.Errorf("%w; %s", err, CopyAgainHint))
	case errors.Is(err, store.ErrInUse):
		return refuse("snapshot %s is in use by a running member: save a snapshot with \"etcdctl snapshot save FILE\" and restore that", path)
	case errors.Is(err, fs.ErrNotExist):
		return refuse("snapshot %s does not exist: check the path", path)
	}
	return failure.Wrap(failure.Config, "snapshot "+path+" cannot be read", err)
}

// Rows of etcd's schema that determine whether a snapshot can be restored.
const (
	storageVersionKey = "storageVersion"
	minorMax          = 7 // highest supported minor storage version
)

// checkContent rejects a snapshot that a node could not serve correctly.
func checkContent(path string, source *store.Foreign) error {
	known, err := source.Has(schema.Key)
	switch {
	case err != nil:
		return unreadable(path, err)
	case !known:
		return refuse("snapshot %s is not an etcd or Holdfast database: it has no bucket %q; %s",
			path, schema.Key, CopyAgainHint)
	}
	level, err := source.Get(schema.OwnMeta, schema.OwnMetaFormat) // etcd's snapshots have none
	if err != nil {
		return unreadable(path, err)
	}
	if _, err := feature.Parse(level, feature.Supported); level != nil && err != nil {
		return refuse("snapshot %s cannot be restored: %s", path, err)
	}
	if err := checkImport(path, source); err != nil {
		return err
	}
	version, err := source.Get(schema.Meta, storageVersionKey)
	if err != nil {
		return unreadable(path, err)
	}
	if !knownVersion(string(version)) {
		return refuse("snapshot %s has storage version %s, but only versions up to 3.%d are supported: restore it with a newer Holdfast", path, version, minorMax)
	}
	return nil
}

// checkImport rejects a snapshot that was saved before a live migration had copied the source's first snapshot. A
// restore ends the migration, so the cluster would serve an old state of the source, or a part of its keys.
func checkImport(path string, source *store.Foreign) error {
	row, rowErr := source.Get(schema.OwnImport, migration.IncompleteKey)
	imported, err := migration.Restore(source.Rows)
	behind := false
	if err == nil && imported.Active() {
		var revision int64
		revision, err = source.Revision()
		behind = revision < imported.State().GetClaim().GetSnapshotRevision()
	}
	switch err = errors.Join(rowErr, err); {
	case err != nil:
		return unreadable(path, err)
	case row != nil, behind:
		return refuse("snapshot %s was saved while \"holdfast migrate run\" was still copying keys, and lacks some: "+
			"restore a later snapshot, or a snapshot of the source cluster", path)
	}
	return nil
}

// knownVersion reports whether a storage version is supported. etcd before 3.6 stores no version.
func knownVersion(version string) bool {
	if version == "" {
		return true
	}
	parts := strings.Split(version, ".")
	if len(parts) < 2 || parts[0] != "3" {
		return false
	}
	minor, err := strconv.Atoi(parts[1])
	return err == nil && minor <= minorMax
}
