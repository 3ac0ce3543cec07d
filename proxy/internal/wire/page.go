package wire

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers of etcdserverpb.RangeStreamResponse and RangeResponse.
const (
	pageRange  protowire.Number = 1
	rangeKvs   protowire.Number = 2
	rangeCount protowire.Number = 4
)

// PageKeys returns the number of key-values in an encoded RangeStreamResponse.
func PageKeys(page []byte) int64 { return occurrences(rangeOfPage(page), rangeKvs) }

// ContinuedPage adapts an encoded RangeStreamResponse for the rest of a range to the whole range, which was
// begun at revision and has had earlierKeys. Only the last page, which has the header, changes. Like append,
// it may overwrite page.
func ContinuedPage(page []byte, earlierKeys, revision int64) []byte {
	response := rangeOfPage(page)
	if _, headerEnd := locate(response, headerField); headerEnd == 0 {
		return page
	}
	response = page[:copy(page, response)] // without the length, which may change
	response = SetVarint(response, rangeCount, PeekVarint(response, rangeCount)+uint64(earlierKeys))
	response = setInHeader(response, revisionField, uint64(revision))
	tag := protowire.AppendTag(nil, pageRange, protowire.BytesType)
	return slices.Insert(response, 0, protowire.AppendVarint(tag, uint64(len(response)))...)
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
