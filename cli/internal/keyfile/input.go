package keyfile

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"slices"
)

// Buffer reads a stream of unknown size to its end, and returns a reader of it that frees what has been read. Parsing
// needs several times the size of the text, so this is what refuses a stream beyond BytesMax within little memory.
func Buffer(stream io.Reader) (io.Reader, error) {
	const chunkBytes = 1 << 20
	var chunks []io.Reader
	for size := 0; size <= BytesMax; {
		chunk := bytes.NewBuffer(make([]byte, 0, chunkBytes+bytes.MinRead))
		n, err := io.CopyN(chunk, stream, chunkBytes)
		chunks, size = append(chunks, chunk), size+int(n)
		if errors.Is(err, io.EOF) && size <= BytesMax {
			return io.MultiReader(chunks...), nil
		} else if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	return nil, ErrTooLarge
}

// input limits the size of the text that passes through it, and records its checksum and its lines.
type input struct {
	reader   io.Reader
	size     int32
	checksum uint32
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
	n, err := in.reader.Read(p)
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
