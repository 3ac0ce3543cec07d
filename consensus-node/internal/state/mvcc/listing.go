package mvcc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// Listing is the result of a range without its values, which are read a page at a time. It refers to no
// read snapshot, so any later one can supply them until its revision is compacted.
type Listing struct {
	// Count and More are the fields of the response.
	Count int64
	More  bool

	hits     []hit
	keysOnly bool
	revision int64
}

// List executes a range request, with the errors of Range. Without count it counts only the keys that
// it lists.
func (v *View) List(req *pb.RangeRequest, vals Values, count bool) (*Listing, error) {
	resp, hits, err := v.rangeHits(req, vals, count)
	if err != nil {
		return nil, err
	}
	for i := range hits {
		hits[i].kv = nil // loaded for sorting, and possibly a part of the read snapshot
	}
	revision, err := v.readRevision(req.Revision)
	return &Listing{Count: resp.Count, More: resp.More, hits: hits, keysOnly: req.KeysOnly, revision: revision}, err
}

// Len returns the number of keys that are left.
func (l *Listing) Len() int { return len(l.hits) }

// Key returns the i-th of the keys that are left.
func (l *Listing) Key(i int) string { return l.hits[i].key }

// Page is the next key-values of a Listing. It is valid as long as the read snapshot that it comes from.
type Page struct {
	// Keys is their number, and Bytes their size as fields of a RangeResponse.
	Keys, Bytes int
	rows        [][]byte
}

// Peek returns as many key-values as fit into bytesMax, but at least one if any is left. It returns
// ErrGRPCCompacted or an error from vals.
func (l *Listing) Peek(v *View, vals Rows, bytesMax int) (page Page, err error) {
	if _, err := v.readRevision(l.revision); err != nil {
		return Page{}, err
	}
	for i := range l.hits {
		var row []byte
		if h := &l.hits[i]; l.keysOnly {
			row = h.appendKeyOnly(make([]byte, 0, h.keyOnlySize()))
		} else if row, err = vals.Row(h.rev); err != nil {
			return Page{}, loadError(h.rev, err)
		}
		bytes := page.Bytes + fieldSize(compressed.Size(row))
		if bytes > bytesMax && i > 0 {
			break
		}
		page = Page{Keys: i + 1, Bytes: bytes, rows: append(page.rows, row)}
	}
	return page, nil
}

// Take removes the result of Peek from the listing, and appends it to dst as fields of a RangeResponse.
func (l *Listing) Take(dst []byte, page Page, vals Rows) (_ []byte, err error) {
	clear(l.hits[:page.Keys])
	l.hits = l.hits[page.Keys:]
	for _, row := range page.rows {
		if dst, err = vals.Expand(beginField(dst, responseKvs, compressed.Size(row)), row); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// Field numbers of mvccpb.KeyValue.
const (
	kvKey     protowire.Number = 1
	kvCreate  protowire.Number = 2
	kvMod     protowire.Number = 3
	kvVersion protowire.Number = 4
	kvLease   protowire.Number = 6
)

// keyOnlySize returns the number of bytes that appendKeyOnly appends.
func (h *hit) keyOnlySize() int {
	return fieldSize(len(h.key)) + protofield.IntSize(h.create) + protofield.IntSize(h.rev.Main) +
		protofield.IntSize(h.version) + protofield.IntSize(h.lease)
}

// appendKeyOnly appends the encoded key-value that a keys_only request returns.
func (h *hit) appendKeyOnly(b []byte) []byte {
	b = append(beginField(b, kvKey, len(h.key)), h.key...)
	b = protofield.AppendInt(b, kvCreate, h.create)
	b = protofield.AppendInt(b, kvMod, h.rev.Main)
	b = protofield.AppendInt(b, kvVersion, h.version)
	return protofield.AppendInt(b, kvLease, h.lease)
}
