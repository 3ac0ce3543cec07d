package changefeed

import (
	"bytes"
	"context"
	"math"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// previousBytesMax limits the values in one response, scaled to the memory budget. The last value may exceed it.
const previousBytesMax = 4 << 20

// PreviousValues looks up key-values by key and exact mod revision. It answers for a prefix of the
// requested keys, and for at least one.
func (s *Source) PreviousValues(ctx context.Context, request *consensusv1.PreviousValuesRequest) (*consensusv1.PreviousValuesResponse, error) {
	if err := s.backend.Verified(); err != nil {
		return nil, err
	}
	newest := int64(0)
	for _, key := range request.GetKeys() {
		newest = max(newest, key.GetModRevision())
	}
	bounded, cancel := context.WithTimeout(ctx, s.backend.Limits.RequestTimeout)
	defer cancel()
	view, err := s.backend.Node.AtRevision(bounded, newest)
	if err != nil {
		return nil, s.backend.MapError(ctx, "PreviousValues", err)
	}
	defer view.Release()
	kvs, err := valuesAt(bounded, view, request.GetKeys(), s.backend.Memory.Scale(previousBytesMax))
	if err != nil {
		return nil, s.backend.MapError(ctx, "PreviousValues", err)
	}
	return &consensusv1.PreviousValuesResponse{Kvs: kvs}, nil
}

// valuesAt returns the encoded key-values of as many keys as fit in a response. It stops with ctx.
func valuesAt(ctx context.Context, view *node.View, keys []*consensusv1.KeyAt, bytesMax int) (kvs [][]byte, err error) {
	size := 0
	for _, key := range keys {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		encoded, err := valueAt(view, key.GetKey(), key.GetModRevision())
		if err != nil {
			return nil, err
		}
		kvs = append(kvs, encoded)
		if size += len(encoded); size >= bytesMax {
			break
		}
	}
	return kvs, nil
}

// valueAt returns the encoded key-value written at exactly modRevision, or nil if compaction removed it.
func valueAt(view *node.View, key []byte, modRevision int64) ([]byte, error) {
	at := max(modRevision, view.KV.CompactRevision())
	stored, err := view.KV.RevisionAt(key, at)
	if err != nil {
		return nil, err
	}
	if stored.Main > 0 && stored.Main == modRevision {
		data, err := mvcc.Encoded(view.Values, stored)
		return bytes.Clone(data), err
	}
	if at == modRevision {
		return nil, nil
	}
	return storedAt(view.Values, key, modRevision)
}

// storedAt scans a revision's changes for a key. The index omits compacted changes, but they stay in
// the database for a while, and a watch that got the next change just before the compaction needs them.
func storedAt(changes mvcc.Changes, key []byte, modRevision int64) (found []byte, err error) {
	from, to := mvcc.Revision{Main: modRevision}, mvcc.Revision{Main: modRevision, Sub: math.MaxInt64}
	err = changes.Scan(from, to, func(_ mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) (err error) {
		if !tombstone && bytes.Equal(kv.GetKey(), key) {
			found, err = proto.Marshal(kv)
		}
		return err
	})
	return found, err
}
