package main

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// batchBytes is the size of values from which a batch takes no further object.
const batchBytes = 256 << 10

// ids matches UIDs, digests and the like.
var ids = regexp.MustCompile(`[0-9a-f]{8}[0-9a-f-]{8,}`)

// version is a recorded value with the positions of its IDs.
type version struct {
	value []byte
	ids   [][]int
}

// batch holds the last two versions of some recorded objects.
type batch struct {
	keys     [][]byte
	versions [2][]version
	bytes    int // of all versions
}

// batchesOf returns the objects that were written more than once, in the order of their second writes.
func batchesOf(changes []change) ([]batch, error) {
	var keys [][]byte
	values := map[string][][]byte{}
	for _, c := range changes {
		if c.deleted || len(c.value) == 0 {
			continue
		}
		if values[string(c.key)] = append(values[string(c.key)], c.value); len(values[string(c.key)]) == 2 {
			keys = append(keys, c.key)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("the recording writes no key twice")
	}
	batches := []batch{{}}
	for _, key := range keys {
		if last := batches[len(batches)-1]; last.bytes >= 2*batchBytes || len(last.keys) == txnPuts {
			batches = append(batches, batch{})
		}
		b, all := &batches[len(batches)-1], values[string(key)]
		b.keys = append(b.keys, key)
		for age, v := range all[len(all)-2:] {
			b.versions[age], b.bytes = append(b.versions[age], version{v, ids.FindAllIndex(v, -1)}), b.bytes+len(v)
		}
	}
	return batches, nil
}

// copied returns the transactions that write copy n of the older and of the newer versions. Each copy has its own
// namespaces and IDs, so that no value repeats one of another copy.
func (b batch) copied(n int) (txns [2]*pb.TxnRequest) {
	const digits = "0123456789abcdef"
	replacement := [256]byte{'-': '-'}
	for from, to := range rand.New(rand.NewPCG(9, uint64(n))).Perm(len(digits)) {
		replacement[digits[from]] = digits[to]
	}
	for age, versions := range b.versions {
		txns[age] = &pb.TxnRequest{}
		for i, v := range versions {
			put := &pb.PutRequest{Key: keyOfCopy(b.keys[i], n), Value: bytes.Clone(v.value)}
			for _, id := range v.ids {
				for at := id[0]; at < id[1]; at++ {
					put.Value[at] = replacement[put.Value[at]]
				}
			}
			txns[age].Success = append(txns[age].Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
	}
	return txns
}

// keyOfCopy puts n before the namespace of a key such as /registry/pods/NAMESPACE/NAME, or before the last part of a shorter one.
func keyOfCopy(key []byte, n int) []byte {
	parts := bytes.SplitN(key, []byte("/"), 4)
	at := len(key) - len(parts[len(parts)-1])
	return slices.Concat(key[:at], []byte(strconv.Itoa(n)+"-"), key[at:])
}
