// Package undolog remembers which revisions an undo has written, so that its transactions can be
// listed and taken back as one change.
//
// The client labels each transaction (see historyv1.TxnLabel), and every member derives its Log from
// the entries that it applies. Like the times of package revtime, the Log is stored with the entry's
// changes and travels in Raft snapshots, but no hash covers it and a restore drops it.
//
// It is a pure core.
package undolog

import (
	"bytes"
	"encoding/binary"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const (
	// partsMax limits the Log to undos of eight million keys in all. The oldest parts are dropped.
	partsMax = 1 << 16
	// dropsMax limits the rows that one entry deletes. Later entries delete the rest.
	dropsMax = 1024
	// rowPrefix begins the key of a part's row in schema.OwnMeta; see dbformat.RunningHashPrefix.
	rowPrefix = dbformat.RunningHashPrefix + "_u"
)

// part is one transaction of an undo.
type part struct {
	revision int64
	label    *historyv1.UndoLabel
}

func (p part) key() []byte {
	return binary.BigEndian.AppendUint64([]byte(rowPrefix), uint64(p.revision))
}

// Log holds the parts of undos. The zero Log is empty. A copy may be read while the original changes.
type Log struct {
	parts []part // in revision order; only appended to, because copies share the array
}

// Load reads the Log of a database. rows calls its argument for each row of a bucket, in key order,
// and Load returns its errors.
func Load(rows func(bucket string, fn func(key, value []byte) error) error) (Log, error) {
	var l Log
	err := rows(schema.OwnMeta, func(key, value []byte) error {
		revision, ours := bytes.CutPrefix(key, []byte(rowPrefix))
		if !ours || len(revision) != 8 {
			return nil
		}
		if label := decode(value); label != nil {
			l.parts = append(l.parts, part{int64(binary.BigEndian.Uint64(revision)), label})
		}
		return nil
	})
	return l, err
}

// Add records that an encoded TxnRequest wrote a revision. If the request has a label, Add appends a
// row to the batch.
func (l *Log) Add(revision int64, txn []byte, batch *dbformat.Batch) {
	row := api.FindUndoLabel(txn)
	if row == nil {
		return
	}
	if p := (part{revision, decode(row)}); p.label != nil {
		l.parts = append(l.parts, p)
		batch.Put(schema.OwnMeta, p.key(), bytes.Clone(row))
	}
}

// decode returns nil for a label that is malformed or too long. Any client can send one.
func decode(row []byte) *historyv1.UndoLabel {
	const labelBytesMax = 64
	label := &historyv1.UndoLabel{}
	if len(row) > labelBytesMax || label.UnmarshalVT(row) != nil || label.GetId() == 0 {
		return nil
	}
	return label
}

// Trim drops the parts that are compacted or exceed the limit, and appends their deletion to the batch.
func (l *Log) Trim(compact int64, batch *dbformat.Batch) {
	for range dropsMax {
		if len(l.parts) == 0 || l.parts[0].revision > compact && len(l.parts) <= partsMax {
			return
		}
		batch.Remove(schema.OwnMeta, l.parts[0].key())
		l.parts = l.parts[1:]
	}
}

// Undos maps each revision after compact that an undo wrote to that undo, with all its revisions.
// The caller owns the result, except for each Progress.
func (l *Log) Undos(compact int64) map[int64]*historyv1.Undo {
	byRevision := map[int64]*historyv1.Undo{}
	byID := map[uint64]*historyv1.Undo{}
	for _, p := range l.parts {
		if p.revision <= compact {
			continue
		}
		undo := byID[p.label.GetId()]
		if undo == nil {
			undo = &historyv1.Undo{
				FirstRevision: p.revision, Reverts: p.label.GetReverts(), ReturnsTo: p.label.GetReturnsTo(),
			}
			byID[p.label.GetId()] = undo
		}
		if p.label.GetEarlierParts() > int64(len(undo.GetRevisions())) {
			undo.Incomplete = true
		}
		undo.Revisions = append(undo.Revisions, p.revision)
		undo.Progress = p.label.GetProgress()
		byRevision[p.revision] = undo
	}
	return byRevision
}
