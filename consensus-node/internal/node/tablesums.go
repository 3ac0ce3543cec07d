package node

import (
	"encoding/binary"
	"hash/crc32"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// TableSums returns checksums of the users, roles and leases.
func (v *View) TableSums() *statusv1.TableSums {
	sums := &statusv1.TableSums{AuthVersion: uint64(v.Auth.Version()), LeaseSequence: v.Leases.Sequence()}
	addRow := func(_ string, row []byte) bool { // a row includes its name
		sums.Auth = crc32.Update(sums.GetAuth(), crc32.IEEETable, row)
		return true
	}
	v.Auth.UserRows(addRow)
	v.Auth.RoleRows(addRow)
	const pageLeases = 4096
	var row []byte
	var all uint32
	for after, more := int64(0), true; more; {
		page, remains := v.Leases.Page(after, pageLeases)
		for _, l := range page {
			row = binary.AppendVarint(binary.AppendVarint(row[:0], l.ID), l.TTLS)
			all, after = crc32.Update(all, crc32.IEEETable, row), l.ID
		}
		more = remains
	}
	sums.AllLeases = &all
	return sums
}
