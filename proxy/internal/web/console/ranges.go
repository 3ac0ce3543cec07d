package console

import (
	"bytes"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// openEnd is the end of a range that includes all later keys.
const openEnd = "\x00"

// within returns the parts of the ranges that have the prefix, from the key from on.
func within(ranges api.Ranges, prefix, from []byte) (parts []api.Range) {
	end := history.Prefix(string(prefix)).End
	for _, part := range ranges {
		part.Key = max(part.Key, string(prefix), string(from), "\x00")
		if part.End == openEnd || end != openEnd && end < part.End {
			part.End = end
		}
		if part.End == openEnd || part.Key < part.End {
			parts = append(parts, part)
		}
	}
	return parts
}

// commonPrefix returns the longest prefix that all keys of a range have. For a later page of a list, that is
// the prefix of the list.
func commonPrefix(key, end []byte) []byte {
	for ; len(key) > 0; key = key[:len(key)-1] {
		if history.Prefix(string(key)).End == string(end) || string(end) != openEnd && bytes.HasPrefix(end, key) {
			break
		}
	}
	return key
}
