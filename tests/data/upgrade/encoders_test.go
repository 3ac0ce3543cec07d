package upgrade

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"

	rows "github.com/holdfastdb/holdfast/services/data/schema/compressed"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// editedValues returns a random value, followed by values that consist of pieces of it and of new
// bytes. The lengths and distances vary widely, because the formats have a code for each magnitude.
func editedValues(rng *rand.Rand) [][]byte {
	random := func(size int) []byte {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		return data
	}
	const valueBytes = 50_000
	base := random(valueBytes)
	values := [][]byte{base}
	for range 20 {
		var value []byte
		newBytesLeft := valueBytes / 20 // with many more, the store would soon replace the base
		for len(value) < valueBytes {
			source := base
			if len(value) > 1000 && rng.IntN(4) == 0 {
				source = value[len(value)-1000:]
			}
			piece := source[rng.IntN(len(source)):]
			length := min(len(piece), 4+rng.IntN(1<<rng.IntN(13)))
			value = append(value, piece[:length]...)
			added := random(min(newBytesLeft, rng.IntN(1<<rng.IntN(10))))
			value = append(value, added...)
			newBytesLeft -= len(added)
		}
		values = append(values, value)
	}
	return values
}

// rowsWithABase counts the rows of a database that are stored as their difference from another one.
func rowsWithABase(t *testing.T, database string) (count int) {
	t.Helper()
	db, err := bbolt.Open(database, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("key")).ForEach(func(_, stored []byte) error {
			row, err := rows.Parse(stored)
			if row.Base != (rows.Revision{}) {
				count++
			}
			return err
		})
	}))
	return count
}

// The log is compressed with Zstandard, and the rows that have a base with S2.
// The latest release and the current build each read both from the other.
func TestOutputOfTheEncoders(t *testing.T) {
	t.Parallel()
	t.Run("upgrade", func(t *testing.T) { readsEncodedValues(t, framework.Released, framework.Program) })
	t.Run("rollback", func(t *testing.T) { readsEncodedValues(t, framework.Program, framework.Released) })
}

func readsEncodedValues(t *testing.T, writer, reader func(testing.TB, string) string) {
	c := framework.Standalone(t, framework.Options{Build: writer, Args: []string{compressFlag}})
	awaitStatus(t, c, "Compression stores")
	stop := func() {
		c.Kill(t, "s1", syscall.SIGTERM)
		c.Wait(t, "s1")
	}
	stop()
	dir := filepath.Join(c.Data, "s1", "member")
	database := filepath.Join(dir, "snap", "db")
	withoutValues, err := os.ReadFile(database)
	require.NoError(t, err)

	c.Start(t, "s1")
	values := editedValues(rand.New(rand.NewPCG(testutil.Seed(t), 0)))
	written := map[int64][]byte{}
	client := c.Client(t)
	for _, value := range values {
		put, err := client.Put(bounded(t), "key", string(value))
		require.NoError(t, err)
		written[put.Header.Revision] = value
	}
	stop()
	require.Greater(t, rowsWithABase(t, database), len(values)/2)
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	require.NoError(t, err)
	log, err := os.ReadFile(slices.Max(segments))
	require.NoError(t, err)
	require.True(t, bytes.Contains(log, []byte("\x28\xb5\x2f\xfd")), "the log has no Zstandard frame")
	require.False(t, bytes.Contains(log, values[len(values)-1]), "the log is not compressed")

	c.UseBuild(t, "s1", reader)
	readFrom := func(source string) {
		c.Start(t, "s1")
		client := c.Client(t)
		for revision, value := range written {
			got, err := client.Get(bounded(t), "key", clientv3.WithRev(revision))
			require.NoError(t, err, source)
			require.True(t, bytes.Equal(value, got.Kvs[0].Value), "revision %d from %s", revision, source)
		}
		stop()
	}
	readFrom("the database")
	// This is the state after a crash that came before the database's next commit.
	require.NoError(t, os.WriteFile(database, withoutValues, 0o600))
	readFrom("the log")
}
