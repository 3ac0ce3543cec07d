package mvcc

import (
	"bytes"
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// compareAll reports whether all comparisons hold, and how many it evaluated.
func (s *snapshot) compareAll(cmps []*pb.Compare, vals Values) (holds bool, made int, err error) {
	for i, c := range cmps {
		if ok, err := s.compareKeys(c, vals); !ok || err != nil {
			return false, i + 1, err
		}
	}
	return true, len(cmps), nil
}

// compareKeys reports whether the comparison holds for every key in its range. An empty range is
// compared like a key whose numeric fields are all 0, except that a value comparison always fails:
// the API cannot distinguish an empty value from a missing one.
func (s *snapshot) compareKeys(c *pb.Compare, vals Values) (holds bool, err error) {
	holds, found := true, false
	s.scan(span{c.Key, c.RangeEnd}, func(_ string, h history) bool {
		r := h.last
		if r.tombstone() {
			return true
		}
		found = true
		var value []byte
		if c.Target == pb.Compare_VALUE {
			kv, lerr := load(vals, r.rev)
			if lerr != nil {
				err = lerr
				return false
			}
			value = kv.Value
		}
		holds = compareOne(c, r, h.lease, value)
		return holds
	})
	if err != nil {
		return false, err
	}
	if !found {
		return c.Target != pb.Compare_VALUE && compareOne(c, record{}, 0, nil), nil
	}
	return holds, nil
}

// compareOne evaluates a comparison for one key. As in etcd, an unknown target compares as equal
// and an unknown operator always holds.
func compareOne(c *pb.Compare, r record, lease int64, value []byte) bool {
	order := 0
	switch c.Target {
	case pb.Compare_VALUE:
		order = bytes.Compare(value, c.GetValue())
	case pb.Compare_CREATE:
		order = cmp.Compare(r.create, c.GetCreateRevision())
	case pb.Compare_MOD:
		order = cmp.Compare(r.rev.Main, c.GetModRevision())
	case pb.Compare_VERSION:
		order = cmp.Compare(r.version, c.GetVersion())
	case pb.Compare_LEASE:
		order = cmp.Compare(lease, c.GetLease())
	}
	switch c.Result {
	case pb.Compare_EQUAL:
		return order == 0
	case pb.Compare_NOT_EQUAL:
		return order != 0
	case pb.Compare_GREATER:
		return order > 0
	case pb.Compare_LESS:
		return order < 0
	}
	return true
}
