package api

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/data/compression"
)

func TestExpandRequests(t *testing.T) {
	data, err := new(compression.Encoder).Encode(bytes.Repeat([]byte("a"), 300), []byte("bb"))
	require.NoError(t, err)
	expand := func(data []byte, first, last uint32) ([]*consensusv1.Call, error) {
		calls := []*consensusv1.Call{{RequestBytes: first}, {Request: []byte("plain")}, {RequestBytes: last}}
		return calls, expandRequests(&compression.Decoder{}, &consensusv1.CallBatch{Calls: calls, CompressedRequests: data})
	}
	calls, err := expand(data, 300, 2)
	require.NoError(t, err)
	for i, want := range [][]byte{bytes.Repeat([]byte("a"), 300), []byte("plain"), []byte("bb")} {
		require.Equal(t, want, calls[i].GetRequest())
	}

	for name, bad := range map[string]struct {
		data        []byte
		first, last uint32
	}{
		"no data":     {nil, 300, 2},
		"no sizes":    {data, 0, 0},
		"truncated":   {data[:len(data)-1], 300, 2},
		"too little":  {data, 300, 3},
		"huge sizes":  {data, math.MaxUint32, math.MaxUint32},
		"not a frame": {[]byte("garbage"), 300, 2},
	} {
		_, err := expand(bad.data, bad.first, bad.last)
		require.Error(t, err, name)
	}
}
