// Package keyfile reads and writes the files of `holdfast export` and `holdfast import`.
//
// A file is one flat mapping from keys to values, in YAML or JSON. [Read] returns exactly the bytes that a
// [Writer] was given. It also reads the output of `etcdctl get -w json` and of `consul kv export`.
package keyfile

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"regexp"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BytesMax is the size of the largest file that Read accepts. It keeps all keys and values in memory.
const BytesMax = 256 << 20

// ErrTooLarge is the error for a file of more than BytesMax.
var ErrTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB; divide it by prefix", BytesMax>>20)

// errNoContent keeps the file that a failed redirection leaves from deleting a prefix.
var errNoContent = errors.New("the file is empty; a file that has no keys on purpose must contain {}")

var errIncomplete = fmt.Errorf("the file is incomplete: an export starts in it, but its line %q is missing", endMark)

// File is the contents of a file.
type File struct {
	// Checksum covers the file's text.
	Checksum uint32
	// entries are sorted by key.
	entries []entry
}

type entry struct {
	key, value string
	// lease is 0 except in etcdctl's output.
	lease int64
	line  int
}

// Keys returns the keys in ascending order, with their values and leases. It returns no error.
func (f *File) Keys() iter.Seq2[*mvccpb.KeyValue, error] {
	return func(yield func(*mvccpb.KeyValue, error) bool) {
		for _, e := range f.entries {
			if !yield(&mvccpb.KeyValue{Key: []byte(e.key), Value: []byte(e.value), Lease: e.lease}, nil) {
				return
			}
		}
	}
}

// jsonStart distinguishes JSON from YAML, whose flow style also starts with a bracket.
var jsonStart = regexp.MustCompile(`^\s*(\{\s*"|\[\s*[{\]])`)

// Read reads a whole file, whose keys must all start with prefix. An error in its contents names the line.
func Read(r io.Reader, prefix string) (*File, error) {
	in := &input{reader: transform.NewReader(r, unicode.BOMOverride(transform.Nop))}
	const bufferBytes = 64 << 10
	buffered := bufio.NewReaderSize(in, bufferBytes)
	start, _ := buffered.Peek(bufferBytes) // in keeps the error
	parse := parseYAML
	if jsonStart.Match(start) {
		parse = parseJSON
	}
	entries, err := parse(buffered, in.lineAt)
	if err := cmp.Or(in.err, err); err != nil {
		return nil, err
	}
	in.endLine() // the last one may lack a line feed
	if in.openExports > 0 {
		return nil, errIncomplete
	}
	for _, e := range entries {
		switch {
		case e.key == "":
			return nil, lineError(e.line, "the key is empty")
		case !strings.HasPrefix(e.key, prefix):
			return nil, lineError(e.line, "the key %q is outside the prefix %q", e.key, prefix)
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(strings.Compare(a.key, b.key), cmp.Compare(a.line, b.line))
	})
	for i := 1; i < len(entries); i++ {
		if first, e := entries[i-1], entries[i]; first.key == e.key {
			return nil, lineError(e.line, "the key %q is repeated from line %d", e.key, first.line)
		}
	}
	return &File{Checksum: in.checksum, entries: entries}, nil
}

func lineError(line int, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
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
	// err is the error of a read, which a parser would report as a fault of the file's syntax.
	err error
}

func (in *input) Read(p []byte) (int, error) {
	n, err := in.reader.Read(p)
	for part := range bytes.Lines(p[:n]) {
		in.size += int32(len(part))
		in.lineStart = append(in.lineStart, part[:min(len(part), len(startMark)-len(in.lineStart))]...)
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
	}
	in.lineStart = in.lineStart[:0]
}

// lineAt returns the number of the line that has the byte at an offset.
func (in *input) lineAt(offset int64) int {
	before, _ := slices.BinarySearch(in.newlines, int32(offset))
	return before + 1
}
