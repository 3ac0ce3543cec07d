package keyfile

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// parseBytes estimates the memory that a parser needs for some text. Each separator may begin another node.
func parseBytes(text []byte) int {
	const nodeBytes = 400
	size := len(text)
	for _, separator := range []byte("\n:,[{") {
		size += nodeBytes * bytes.Count(text, []byte{separator})
	}
	return size
}

// input limits the size of the text that passes through it, and records its checksum and its lines.
type input struct {
	reader   io.Reader
	size     int32
	checksum uint32
	// unsized is set until the text is known to be within BytesMax. parsedBytes sums parseBytes meanwhile.
	unsized     bool
	parsedBytes int
	// spool is nil, or the file in tempDir that has the rest of an unsized text.
	spool   *os.File
	tempDir string
	// newlines has the offset of each line feed.
	newlines []int32
	// lineStart has the first bytes of the current line.
	lineStart []byte
	// openExports is the number of lines with startMark, less those with endMark. A user may have joined files.
	openExports int
	// leaseMarks has the numbers of the lines with leaseMark.
	leaseMarks []int
	// err is the error of a read, which a parser would report as a fault of the file's syntax.
	err error
}

func (in *input) Read(p []byte) (int, error) {
	if in.err != nil {
		return 0, in.err
	}
	// Parsing needs several times the size of the text, so a stream that is too large would use up the memory before
	// it reached the limit. Its start is still parsed as it arrives, while the program that writes it is running.
	const unsizedParseBytesMax = 160 << 20
	if in.unsized && in.parsedBytes > unsizedParseBytesMax {
		in.unsized = false
		if in.err = in.spoolRest(); in.err != nil {
			return 0, in.err
		}
	}
	n, err := in.reader.Read(p)
	if in.unsized {
		in.parsedBytes += parseBytes(p[:n])
	}
	for part := range bytes.Lines(p[:n]) {
		in.size += int32(len(part))
		in.lineStart = append(in.lineStart, part[:min(len(part), markBytesMax-len(in.lineStart))]...)
		if part[len(part)-1] == '\n' {
			in.newlines = append(in.newlines, in.size-1)
			in.endLine()
		}
	}
	in.checksum = crc32.Update(in.checksum, crc32.IEEETable, p[:n])
	if in.size > BytesMax {
		err = ErrTooLarge
	}
	if err != nil && !errors.Is(err, io.EOF) {
		in.err = err
	}
	return n, err
}

// spoolRest copies the rest of the text to a temporary file, and continues with that. It returns ErrTooLarge if the
// text exceeds BytesMax. If no file can be created, as in a read-only container, the text stays a stream.
func (in *input) spoolRest() error {
	in.spool, _ = host.CreateScratch(in.tempDir) // nil after an error
	if in.spool == nil {
		return nil
	}
	room := int64(BytesMax - in.size)
	size, err := io.Copy(in.spool, io.LimitReader(in.reader, room+1))
	switch {
	case err != nil:
		return fmt.Errorf("cannot copy the stream to a temporary file in --temp-dir: %w", err)
	case size > room:
		return ErrTooLarge
	}
	in.reader = io.NewSectionReader(in.spool, 0, size)
	return nil
}

func (in *input) close() {
	if in.spool != nil {
		_ = in.spool.Close() // the contents are not needed
	}
}

func (in *input) endLine() {
	switch {
	case bytes.HasPrefix(in.lineStart, []byte(startMark)):
		in.openExports++
	case bytes.HasPrefix(in.lineStart, []byte(endMark)):
		in.openExports--
	case bytes.HasPrefix(in.lineStart, []byte(leaseMark)):
		in.leaseMarks = append(in.leaseMarks, len(in.newlines))
	}
	in.lineStart = in.lineStart[:0]
}

// lineAt returns the number of the line that has the byte at an offset.
func (in *input) lineAt(offset int64) int {
	before, _ := slices.BinarySearch(in.newlines, int32(offset))
	return before + 1
}
