package datadir

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

func (d Dir) tokenPath() string { return filepath.Join(d.Path, "member", "token") }

func tokenSum(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// RecordToken stores a hash of the --initial-cluster-token with which the member runs. It ignores a failure, because a
// member must be able to start on a full disk, and the record only helps to recognize copies.
func (d Dir) RecordToken(token string) {
	if stored, _ := os.ReadFile(d.tokenPath()); !bytes.Equal(stored, tokenSum(token)) {
		_ = os.WriteFile(d.tokenPath(), tokenSum(token), 0o600)
	}
}

// HasRun reports whether RecordToken has been called, as it is at each start of this release.
func (d Dir) HasRun() bool { return vfs.Exists(d.tokenPath()) }

// HasOtherToken reports whether the member is known to have last run with another token.
func (d Dir) HasOtherToken(token string) bool {
	stored, _ := os.ReadFile(d.tokenPath())
	return len(stored) == sha256.Size && !bytes.Equal(stored, tokenSum(token))
}
