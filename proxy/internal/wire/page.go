package wire

import "google.golang.org/protobuf/encoding/protowire"

// Field numbers of etcdserverpb.RangeStreamResponse and RangeResponse.
const (
	pageRange  protowire.Number = 1
	rangeKvs   protowire.Number = 2
	rangeCount protowire.Number = 4
)

// PageKeys returns the number of key-values in an encoded RangeStreamResponse.
func PageKeys(page []byte) int64 { return occurrences(rangeOfPage(page), rangeKvs) }

// ContinuedPage adapts an encoded RangeStreamResponse for the rest of a range to the whole range, which was
// begun at revision and has had earlierKeys. Only the last page, which has the header, changes: it gets
// fields appended that a decoder merges into it.
func ContinuedPage(page []byte, earlierKeys, revision int64) []byte {
	response := rangeOfPage(page)
	if occurrences(response, headerField) == 0 {
		return page
	}
	fields := (&Header{Revision: revision}).append(nil)
	fields = appendVarint(fields, rangeCount, PeekVarint(response, rangeCount)+uint64(earlierKeys))
	return protowire.AppendBytes(protowire.AppendTag(page, pageRange, protowire.BytesType), fields)
}

func rangeOfPage(page []byte) (response []byte) {
	EachBytes(page, func(field protowire.Number, value []byte) bool {
		if field == pageRange {
			response = value
		}
		return true
	})
	return response
}

func occurrences(message []byte, wanted protowire.Number) (count int64) {
	EachBytes(message, func(field protowire.Number, _ []byte) bool {
		if field == wanted {
			count++
		}
		return true
	})
	return count
}
