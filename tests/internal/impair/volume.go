package impair

import (
	"fmt"
	"strings"
)

// Volume is an ext4 file system on a loop device of its own, so that the device's counters show what one process
// costs its disk, including the file system's journal.
type Volume struct {
	dir  string
	stat string // the file with the device's counters
}

// Writes is what a block device has completed.
type Writes struct {
	// Requests includes the flushes that a process or the journal has asked for.
	Requests, Flushes, Bytes int64
}

// parseWrites reads a block device's stat file, which the kernel documents in block/stat.rst.
func parseWrites(stat string) (Writes, error) {
	const requests, sectors, flushes, sectorBytes = 4, 6, 15, 512
	var fields [flushes + 1]int64
	text := strings.NewReader(stat)
	for i := range fields {
		if _, err := fmt.Fscan(text, &fields[i]); err != nil {
			return Writes{}, fmt.Errorf("field %d of the block device's counters %q: %w", i+1, stat, err)
		}
	}
	return Writes{Requests: fields[requests], Flushes: fields[flushes], Bytes: fields[sectors] * sectorBytes}, nil
}
