package compressed_test

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// rows returns a key-value in plain form, compressed alone, and compressed with itself as the base.
func rows(tb testing.TB) (plain, alone, dependent []byte) {
	tb.Helper()
	value := bytes.Repeat([]byte("a value that repeats itself, "), 20)
	plain, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte("key"), ModRevision: 7, Value: value, Lease: 9})
	require.NoError(tb, err)
	return plain, compressed.Append(nil, plain, compressed.Revision{}, s2.Encode(nil, value)),
		compressed.Append(nil, plain, compressed.Revision{Main: 2}, s2.MakeDict(bytes.Clone(value), nil).Encode(nil, value))
}

func expand(row, base []byte) ([]byte, error) {
	return (&compressed.Decoder{Find: func(compressed.Revision) []byte { return base }}).Expand(nil, row)
}

func TestExpand(t *testing.T) {
	plain, alone, dependent := rows(t)
	for _, pair := range [][2][]byte{{plain, nil}, {alone, nil}, {dependent, plain}, {dependent, alone}} {
		got, err := expand(pair[0], pair[1])
		require.NoError(t, err)
		require.Equal(t, plain, got)
		require.Equal(t, len(plain), compressed.Size(pair[0]))
	}
	for name, base := range map[string][]byte{"missing": nil, "a chain": dependent, "changed": bytes.ToUpper(alone)} {
		_, err := expand(dependent, base)
		require.Error(t, err, name)
	}
}

func TestACompressedRowIsNoKeyValue(t *testing.T) {
	_, alone, _ := rows(t)
	require.Error(t, proto.Unmarshal(alone, &mvccpb.KeyValue{}))
}

func TestAChangedBitNeverYieldsAnotherValue(t *testing.T) {
	plain, alone, _ := rows(t)
	for bit := 8; bit < 8*len(alone); bit++ { // without its marker it is a plain row, which fails to decode
		row := bytes.Clone(alone)
		row[bit/8] ^= 1 << (bit % 8)
		if got, err := expand(row, nil); err == nil {
			require.Equal(t, plain, got, "bit %d", bit)
		}
	}
}

func FuzzExpand(f *testing.F) {
	plain, alone, dependent := rows(f)
	f.Add(alone, []byte{})
	f.Add(dependent, plain)
	f.Add(dependent, alone)
	f.Fuzz(func(t *testing.T, row, base []byte) {
		if got, err := expand(row, base); err == nil && compressed.Is(row) {
			require.Len(t, got, compressed.Size(row))
			require.LessOrEqual(t, len(got), 16<<20)
		}
	})
}
