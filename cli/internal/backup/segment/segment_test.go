package segment

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

var create = flag.Bool("create", false, "write the missing files in testdata; never replace one")

// sample has every kind of record and field.
func sample() *Segment {
	auth := &follow.Auth{
		Settings: []follow.Row{{Key: []byte("authEnabled"), Value: []byte{1}}},
		Users:    []follow.Row{{Key: []byte("root"), Value: []byte("user")}}, Roles: []follow.Row{{Key: []byte("r"), Value: []byte("role")}},
	}
	put := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), Value: []byte("v"), CreateRevision: 3, ModRevision: 11, Version: 2, Lease: -7}}
	empty := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte{0}, CreateRevision: 11, ModRevision: 11, Version: 1}}
	deletion := &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: 12}}
	return &Segment{
		Sequence: 5, StateSequence: 5, Timeline: 2, Reason: Compacted, ClusterID: 0xc1, Writer: 9,
		AfterRevision: 10, LastRevision: 12, Index: 40, Time: 1e18, Previous: Sum{1},
		State: &follow.State{ClusterID: 0xc1, Revision: 10, Digest: 1<<32 - 1, Leases: map[int64]int64{1: 5, 2: 6}, Auth: &follow.Auth{}},
		Records: []follow.Record{
			{Kind: follow.KindGrant, Revision: 10, Time: time.Unix(100, 1), Lease: follow.Lease{ID: -7, TTL: 60, Estimated: true}},
			{Kind: follow.KindRevision, Revision: 11, Time: time.Unix(101, 0), Events: []*mvccpb.Event{put, empty}},
			{Kind: follow.KindRevision, Revision: 12, Time: time.Unix(102, 0), Events: []*mvccpb.Event{deletion}, Revokes: true},
			{Kind: follow.KindRevoke, Revision: 12, Time: time.Unix(99, 0), Lease: follow.Lease{ID: -7}},
			{Kind: follow.KindAuth, Revision: 12, Time: time.Unix(103, 0), Auth: auth},
		},
	}
}

// keysOf returns the keys in a file with the given lines.
func keysOf(tb testing.TB, lines ...string) *Keys {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "key")
	require.NoError(tb, os.WriteFile(path, []byte(strings.Join(lines, "")), 0o600))
	keys, err := LoadKeys(path)
	require.NoError(tb, err)
	return keys
}

func newKey(tb testing.TB) string {
	tb.Helper()
	key, err := NewKey()
	require.NoError(tb, err)
	return key
}

func encode(tb testing.TB, keys *Keys) []byte {
	tb.Helper()
	data, err := sample().Encode(keys)
	require.NoError(tb, err)
	return data
}

// seal appends a valid checksum.
func seal(data []byte) []byte {
	sum := sha256.Sum256(data)
	return slices.Concat(data, sum[:])
}

func encodeSnapshot(t *testing.T, database []byte, keys *Keys) []byte {
	t.Helper()
	var stored bytes.Buffer
	require.NoError(t, EncodeSnapshot(&stored, bytes.NewReader(seal(database)), keys))
	return stored.Bytes()
}

// The files were written by the first release of format 1 and must stay readable.
func TestStoredFormat1(t *testing.T) {
	stored := func(name string, data []byte) []byte {
		path := filepath.Join("testdata", name)
		if _, err := os.Stat(path); *create && err != nil {
			require.NoError(t, os.WriteFile(path, data, 0o644))
		}
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		return data
	}
	testKey := keysOf(t, string(stored("test-only.key", []byte(newKey(t)))))
	for name, keys := range map[string]*Keys{"plain": nil, "encrypted": testKey} {
		got, err := Decode(stored("v1-"+name+".seg", encode(t, keys)), keys)
		require.NoError(t, err)
		require.Equal(t, sample(), got)
		var database bytes.Buffer
		require.NoError(t, DecodeSnapshot(&database, bytes.NewReader(stored("v1-"+name+".snap", encodeSnapshot(t, []byte("database"), keys))), keys))
		require.Equal(t, "database", database.String())
	}
}

func TestKeyRotation(t *testing.T) {
	old, current := newKey(t), newKey(t)
	both := keysOf(t, current, old)
	for _, keys := range []*Keys{nil, keysOf(t, old), both} {
		got, err := Decode(encode(t, keys), both)
		require.NoError(t, err)
		require.Equal(t, sample(), got)
	}
	for _, keys := range []*Keys{nil, keysOf(t, old)} {
		_, err := Decode(encode(t, both), keys)
		require.ErrorIs(t, err, ErrKey)
	}
}

func TestEveryChangeIsDetected(t *testing.T) {
	keys := keysOf(t, newKey(t))
	data := encode(t, keys)
	for i := range data {
		_, err := Decode(data[:i], keys)
		require.ErrorIs(t, err, ErrDamaged, "cut at %d", i)
		changed := slices.Clone(data)
		changed[i] ^= 1
		_, err = Decode(changed, keys)
		require.ErrorIs(t, err, ErrDamaged, "byte %d", i)
		if i < headBytes {
			_, err = Decode(seal(changed[:len(data)-sha256.Size]), keys)
			require.Error(t, err, "header byte %d with a new checksum", i)
		}
	}
}

func TestNewerVersionIsNotDamage(t *testing.T) {
	_, err := Decode(seal([]byte("HFBS\x00\x02\x00\x00")), nil)
	require.ErrorIs(t, err, ErrVersion)
}

func TestSnapshotErrors(t *testing.T) {
	database := bytes.Repeat([]byte("page"), 1<<19) // more than one buffer
	stored := encodeSnapshot(t, database, nil)
	var got bytes.Buffer
	require.NoError(t, DecodeSnapshot(&got, bytes.NewReader(stored), nil))
	require.True(t, bytes.Equal(database, got.Bytes()))
	for _, size := range []int{0, 8, len(stored) / 2, len(stored) - 1} {
		require.ErrorIs(t, DecodeSnapshot(io.Discard, bytes.NewReader(stored[:size]), nil), ErrDamaged, size)
	}
	broken := errors.New("connection reset")
	require.Same(t, broken, DecodeSnapshot(io.Discard, io.MultiReader(bytes.NewReader(stored[:20]), iotest.ErrReader(broken)), nil))
}

// FuzzDecode also gives its input a valid checksum, and passes it as the body of a valid segment, so
// that it reaches every layer. A segment that is accepted must survive another round trip.
func FuzzDecode(f *testing.F) {
	keys := keysOf(f, newKey(f))
	plain, encrypted := encode(f, nil), encode(f, keys)
	for _, seed := range [][]byte{plain, plain[:len(plain)-sha256.Size], encrypted[:len(encrypted)-sha256.Size], sample().appendBody(nil)} {
		f.Add(seed)
	}
	headSum := sha256.Sum256(plain[:headBytes])
	f.Fuzz(func(t *testing.T, input []byte) {
		asBody := compressor().EncodeAll(slices.Concat(headSum[:], input), slices.Clone(plain[:headBytes]))
		for _, data := range [][]byte{input, seal(input), seal(asBody)} {
			s, err := Decode(data, keys)
			if err != nil {
				require.True(t, errors.Is(err, ErrDamaged) || errors.Is(err, ErrVersion) || errors.Is(err, ErrKey), err)
				continue
			}
			data, err = s.Encode(nil)
			require.NoError(t, err)
			again, err := Decode(data, nil)
			require.NoError(t, err)
			require.Equal(t, s, again)
		}
	})
}

func TestNotesAreOptional(t *testing.T) {
	want := sample()
	want.Generation, want.TakeoverTimeout, want.Records[2].Earliest = new(uint64(1<<63)), time.Minute, time.Unix(50, 0)
	want.State.Generation = want.Generation
	for _, keys := range []*Keys{nil, keysOf(t, newKey(t))} {
		data, err := want.Encode(keys)
		require.NoError(t, err)
		got, err := Decode(data, keys)
		require.NoError(t, err)
		require.Equal(t, want.State, got.State)
		require.Equal(t, time.Minute, got.TakeoverTimeout)
		for i, r := range got.Records {
			require.Equal(t, want.Records[i].Earliest, r.Earliest)
		}
	}

	frame := func(w writer) []byte { return append([]byte{0x50, 0x2a, 0x4d, 0x18, byte(len(w)), 0, 0, 0}, w...) }
	var unknown, outside writer
	unknown.note(99, 1, 2, 3)
	unknown.note(noteGeneration, 7)
	outside.note(noteEarliest, int64(len(want.Records)), 1)
	require.NoError(t, want.parseNotes(frame(unknown)))
	require.EqualValues(t, 7, *want.Generation)
	require.ErrorIs(t, want.parseNotes(frame(outside)), ErrDamaged)
	require.ErrorIs(t, want.parseNotes(frame(unknown[:3])), ErrDamaged)
}
