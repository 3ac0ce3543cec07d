package restore_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// withCompressed returns a sample with four more revisions: two versions of "k00", of which the second depends on the
// first, a dependent "sibling", and "last" without a base. It also returns their rows, which the caller may change.
func withCompressed() (r rows, added [][]byte) {
	r, value := sample("3.7.0"), bytes.Repeat([]byte("compressible "), 20)
	base := compressed.Revision{Main: 200}
	for i, key := range []string{"k00", "k00", "sibling", "last"} {
		main := base.Main + int64(i)
		plain := dbformat.Encode(&mvccpb.KeyValue{Key: []byte(key), Value: value, CreateRevision: main, ModRevision: main, Version: 1})
		row := compressed.Append(nil, plain, compressed.Revision{}, s2.Encode(nil, value))
		if i == 1 || i == 2 {
			row = compressed.Append(nil, plain, base, s2.MakeDict(value, nil).Encode(nil, value))
		}
		r.put("key", mvcc.AppendBucketKey(nil, mvcc.Revision{Main: main}, false), row)
		added = append(added, row)
	}
	r["holdfast_base_uses"] = nil
	return r, added
}

func accept(t *testing.T, snapshot string) {
	t.Helper()
	require.NoError(t, os.WriteFile(snapshot+".accept", nil, 0o600))
}

// The snapshot has a valid hash, like one from a member of release 0.4 that has accepted the damage.
func TestADamagedBaseLosesOnlyItsDependents(t *testing.T) {
	r, added := withCompressed()
	added[0][bytes.Index(added[0], []byte("compressible"))] ^= 1
	p := plan(t, write(t, r))
	exported := filepath.Join(t.TempDir(), "exported.db")

	_, statusErr := restore.ReadStatus(p.Snapshot)
	_, restoreErr := restore.Run(t.Context(), p)
	_, exportErr := restore.Export(t.Context(), p.Snapshot, "", exported, false)
	for _, err := range []error{statusErr, restoreErr, exportErr} {
		for _, want := range []string{`"k00" at revision 200`, `"sibling" at revision 202`, p.Snapshot + ".accept"} {
			require.ErrorContains(t, err, want)
		}
	}

	accept(t, p.Snapshot)
	_, err := restore.ReadStatus(p.Snapshot)
	require.NoError(t, err)
	result, err := restore.Run(t.Context(), p)
	require.NoError(t, err)
	require.EqualValues(t, 203, result.Revision)
	require.EqualValues(t, 50, result.Keys, "k00 does not return to an older value")
	var lost []string
	for _, v := range result.Lost {
		lost = append(lost, fmt.Sprint(v.Key, " ", v.Revision.Main, " ", v.Latest))
	}
	require.Equal(t, []string{"k00 200 false", "k00 201 true", "sibling 202 true"}, lost)

	exportLost, err := restore.Export(t.Context(), p.Snapshot, "", exported, false)
	require.NoError(t, err)
	require.Equal(t, result.Lost, exportLost.Lost)
	again, err := restore.Run(t.Context(), plan(t, exported))
	require.NoError(t, err)
	require.Equal(t, result.Keys, again.Keys)
}

// The first byte is left out, because without it the row is a malformed plain one.
func TestAChangedByteOfACompressedRowCostsOnlyThatRow(t *testing.T) {
	_, intact := withCompressed()
	for at := 1; at < len(intact[3]); at += 1 + at/12 { // every byte of the header, and some of the rest
		r, added := withCompressed()
		added[3][at] ^= 0x81
		p := plan(t, write(t, r))
		_, err := restore.ReadStatus(p.Snapshot)
		require.Error(t, err, "byte %d", at)
		accept(t, p.Snapshot)
		result, err := restore.Run(t.Context(), p)
		require.NoError(t, err, "byte %d", at)
		require.Len(t, result.Lost, 1, "byte %d", at)
		require.EqualValues(t, 203, result.Revision, "byte %d", at)
		require.EqualValues(t, 51, result.Keys, "byte %d", at)
	}
}

func TestStatusRefusesWhatARestoreRefuses(t *testing.T) {
	impossibleLease, impossibleUser := sample(""), sample("")
	impossibleLease.put("lease", []byte("12345678"), []byte("\x08\x01"))
	impossibleUser.put("authUsers", []byte("bob"), []byte("x"))
	for name, r := range map[string]rows{
		"another's": {"other": nil}, "later schema": sample("3.8.0"), "impossible lease": impossibleLease, "impossible user": impossibleUser,
	} {
		_, err := restore.ReadStatus(write(t, r))
		require.Error(t, err, name)
	}
}
