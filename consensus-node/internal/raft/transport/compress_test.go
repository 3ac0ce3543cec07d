package transport

import (
	"bytes"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestSnapshotsAreCompressed(t *testing.T) {
	p := newPair(t, Config{}, &fakeNode{})
	data := bytes.Repeat(noise(1024), 3*chunkBytes/1024)
	require.NoError(t, p.out.SendSnapshot(t.Context(), snapMessage(), &bytesSnapshot{data: data, size: int64(len(data))}, calm))
	require.Less(t, p.sentBytes(t), float64(len(data)/10))
}

func (p *pair) sentBytes(t *testing.T) float64 {
	t.Helper()
	receiver, err := p.out.peer(2)
	require.NoError(t, err)
	registry := prometheus.NewRegistry()
	registry.MustRegister(receiver.counts.sentBytes)
	sent, err := registry.Gather()
	require.NoError(t, err)
	return sent[0].GetMetric()[0].GetCounter().GetValue()
}

func TestBadCompressedChunks(t *testing.T) {
	for _, chunk := range [][]byte{nil, s2.Encode(nil, noise(1000))[:500], s2.Encode(nil, make([]byte, chunkBytes+1))} {
		_, err := (&chunkCodec{compressed: true}).decode(chunk)
		require.Equal(t, codes.DataLoss, status.Code(err))
	}
}
