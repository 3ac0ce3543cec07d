package store

import (
	"fmt"
	"strings"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// LostValue is a compressed value that cannot be expanded, because its row or its base has changed on disk.
type LostValue struct {
	// Key is empty if it cannot be read either.
	Key      string
	Revision mvcc.Revision
	// Latest is set if the key had no later change when the loss was found.
	Latest bool
}

// LostError lists lost values in revision order. It is never empty.
type LostError []LostValue

// namedMax limits the values that the text of a LostError names.
const namedMax = 20

func (e LostError) Error() string {
	var names []string
	for _, v := range e[:min(len(e), namedMax)] {
		names = append(names, fmt.Sprintf("key %q at revision %d", v.Key, v.Revision.Main))
	}
	if len(e) > namedMax {
		names = append(names, fmt.Sprint(len(e)-namedMax, " more"))
	}
	return "compressed values are damaged and cannot be read: " + strings.Join(names, ", ")
}

// findLost expands every compressed row of the revision bucket, and returns those for which that fails. It ends early
// with the error of stopped.
func findLost(keys *bbolt.Bucket, decoder *compressed.Decoder, stopped func() error) (lost []LostValue, err error) {
	var plain []byte
	latest := map[string]int{} // the position in lost of each key's last change
	err = keys.ForEach(func(key, row []byte) (err error) {
		if compressed.Is(row) {
			plain, err = decoder.Expand(plain[:0], row)
		}
		if err == nil && len(latest) == 0 {
			return stopped()
		}
		name := keyOfRow(row)
		if at, ok := latest[name]; ok {
			lost[at].Latest = false
			delete(latest, name)
		}
		if err != nil {
			rev, _, _ := mvcc.ParseBucketKey(key) // loading the database reports a malformed key
			latest[name], lost = len(lost), append(lost, LostValue{Key: name, Revision: rev, Latest: true})
		}
		return stopped()
	})
	return lost, err
}

// keyOfRow returns the key of a row of the revision bucket, or "" if it cannot be read.
func keyOfRow(row []byte) string {
	var kv mvccpb.KeyValue
	_ = dbformat.DecodeRow(&kv, row) // the key comes first, so it is set even if a later field is malformed
	return string(kv.GetKey())
}

// replacementOfLost returns the row that an import stores in place of a lost value. That is a deletion of its key, because
// without one an older value would become current. If the key is unknown, the row is empty and only keeps the revision.
func replacementOfLost(key, row []byte) (newKey, newRow []byte) {
	rev, _, err := mvcc.ParseBucketKey(key)
	name := keyOfRow(row)
	if err != nil || name == "" {
		return key, []byte{}
	}
	return mvcc.AppendBucketKey(nil, rev, true), dbformat.Encode(&mvccpb.KeyValue{Key: []byte(name)})
}
