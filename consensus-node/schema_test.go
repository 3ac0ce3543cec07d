package consensusnode_test

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The backup must know every bucket, so a new one has to be added to services/data/schema.
func TestBucketsAreNamedInTheSchema(t *testing.T) {
	literal := regexp.MustCompile(`(?im)^.*(bucket\w* *(:?=|:) *|bucket\(\[\]byte\()"\w+".*$`)
	source := os.DirFS("internal")
	require.NoError(t, fs.WalkDir(source, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(source, path)
		require.Empty(t, string(literal.Find(text)), path)
		return err
	}))
}
