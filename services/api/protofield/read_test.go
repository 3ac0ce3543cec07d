package protofield_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// sample has each wire type, and tags, numbers and lengths of one and of two bytes.
var sample = []byte("" +
	"\x08\x7f" + // 1: 127
	"\x10\x80\x01" + // 2: 128
	"\x1a\x02hi" + // 3: "hi"
	"\x25\x01\x00\x00\x00" + // 4: fixed32 1
	"\x29\x02\x00\x00\x00\x00\x00\x00\x00" + // 5: fixed64 2
	"\x33\x08\x01\x34" + // 6: a group
	"\x1a\x00" + // 3: ""
	"\x82\x01\x80\x01" + string(bytes.Repeat([]byte("x"), 128))) // 16: 128 bytes

// requireSameAsProtowire checks each field, and the error if there is one, against protobuf's own parser.
func requireSameAsProtowire(t *testing.T, message []byte) {
	t.Helper()
	at, failed := 0, false
	for got, err := range protofield.All(message) {
		require.False(t, failed, "a field after an error")
		number, kind, size := protowire.ConsumeField(message[at:])
		if failed = size < 0; failed {
			require.Equal(t, protowire.ParseError(size), err)
			require.Zero(t, got)
			continue
		}
		want := protofield.Field{Number: number, Type: kind, Start: at, End: at + size}
		_, _, tagBytes := protowire.ConsumeTag(message[at:])
		switch value := message[at+tagBytes:]; kind {
		case protowire.VarintType:
			want.Int, _ = protowire.ConsumeVarint(value)
		case protowire.BytesType:
			want.Bytes, _ = protowire.ConsumeBytes(value)
		case protowire.Fixed64Type:
			want.Int, _ = protowire.ConsumeFixed64(value)
		case protowire.Fixed32Type:
			fixed, _ := protowire.ConsumeFixed32(value)
			want.Int = uint64(fixed)
		default:
		}
		require.NoError(t, err)
		require.Equal(t, want, got)
		at += size
	}
	require.True(t, failed || at == len(message), "stopped at %d of %d bytes", at, len(message))
}

func TestAllAgreesWithProtowire(t *testing.T) {
	for end := range len(sample) + 1 {
		requireSameAsProtowire(t, sample[:end])
	}
	for first := range 256 {
		requireSameAsProtowire(t, append([]byte{byte(first)}, sample...))
	}
}

func FuzzAll(f *testing.F) {
	f.Add(sample)
	f.Fuzz(requireSameAsProtowire)
}

func TestFindReturnsTheFirstMatch(t *testing.T) {
	require.EqualValues(t, 128, protofield.Find(sample, 2, protowire.VarintType).Int)
	require.Zero(t, protofield.Find(sample, 3, protowire.VarintType), "another wire type")
	require.Equal(t, []byte("hi"), protofield.FindBytes(sample, 3))
	require.Nil(t, protofield.FindBytes(sample, 1), "another wire type")
	require.Nil(t, protofield.FindBytes(sample, 7), "missing")

	cut := sample[:len(sample)-1]
	require.Equal(t, []byte("hi"), protofield.FindBytes(cut, 3), "before the damage")
	require.Nil(t, protofield.FindBytes(cut, 16))
}

func TestAllDoesNotAllocate(t *testing.T) {
	var end int
	require.Zero(t, testing.AllocsPerRun(10, func() {
		for f := range protofield.All(sample) {
			end = f.End
		}
	}))
	require.Len(t, sample, end)
}
