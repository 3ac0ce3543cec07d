package node

import (
	"encoding/binary"
	"hash/crc32"
	"math"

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
	for after, more := int64(math.MinInt64), true; more; {
		page, remains := v.Leases.Page(after, pageLeases)
		for _, l := range page {
			row = binary.AppendVarint(binary.AppendVarint(row[:0], l.ID), l.TTLS)
			sums.Leases, after = crc32.Update(sums.GetLeases(), crc32.IEEETable, row), l.ID
		}
		more = remains
	}
	return sums
}
