// Package keyfile reads and writes the files of `holdfast export` and `holdfast import`.
//
// A file is one mapping from keys to values, in YAML or JSON. [Read] returns exactly the bytes that a
// [Writer] was given. It also reads the output of `etcdctl get -w json` and of `consul kv export`. It refuses a
// file whose meaning it would have to guess.
package keyfile

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// BytesMax is the size of the largest file that Read accepts. It keeps all keys and values in memory.
const BytesMax = 256 << 20

// ErrTooLarge is the error for a file of more than BytesMax.
var ErrTooLarge = fmt.Errorf("the file is larger than the limit of %d MiB; divide it by prefix", BytesMax>>20)

// errNoContent keeps the file that a failed redirection leaves from deleting a prefix.
var errNoContent = errors.New("the file is empty; a file that has no keys on purpose must contain {}")

// errNoKeys keeps the output of another tool for a mistyped prefix from deleting a prefix.
var errNoKeys = errors.New("the file has no keys, so --delete-extra would delete all; " +
	"a file that has no keys on purpose must contain only {}")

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
	// lease is not 0 for a key that had a lease or was a lock.
	lease int64
	line  int
}

// unknownLease is the lease of a key whose file says only that it had one.
const unknownLease = -1

// Options are the settings of [Read].
type Options struct {
	// AddPrefix is put before each key, which must then start with Prefix.
	Prefix, AddPrefix string
	// Flatten accepts nested mappings, and joins the path to each value with slashes.
	Flatten bool
	// Complete refuses the output of another tool that may lack keys, for a caller that deletes what the file lacks.
	Complete bool
	// Unsized says that the text is a stream, which the caller does not know to be within BytesMax.
	Unsized bool
	// TempDir is where the end of a large stream waits. Empty means the system's directory.
	TempDir string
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

// jsonStart distinguishes JSON from YAML, whose flow style also starts with a bracket. It includes JSON with
// comments, which is then refused: YAML would take a comment for a part of a key.
var jsonStart = regexp.MustCompile(`(?s)^\s*(/\*.*?\*/\s*|//[^\n]*\s*)*(\{\s*("|/[/*])|\[\s*[{\]])`)

// Read reads a whole file. An error in its contents names the line.
func Read(r io.Reader, options Options) (*File, error) {
	decoded := transform.NewReader(r, unicode.BOMOverride(transform.Nop))
	in := &input{reader: decoded, unsized: options.Unsized, tempDir: options.TempDir}
	defer in.close()
	const bufferBytes = 64 << 10
	buffered := bufio.NewReaderSize(in, bufferBytes)
	start, _ := buffered.Peek(bufferBytes) // in keeps the error
	c := &contents{Options: options, sections: map[string]int{}}
	var err error
	if jsonStart.Match(start) {
		err = parseJSON(c, buffered, in.lineAt)
	} else {
		err = parseYAML(c, asVersion11(buffered, start), in.lineAt)
	}
	if err := cmp.Or(in.err, err); err != nil {
		return nil, err
	}
	in.endLine() // the last one may lack a line feed
	if in.openExports > 0 {
		return nil, errIncomplete
	}
	entries := c.entries
	if err := checkJoint(options.AddPrefix, entries); err != nil {
		return nil, err
	}
	for i := range entries {
		e := &entries[i]
		e.key = options.AddPrefix + e.key
		if _, marked := slices.BinarySearch(in.leaseMarks, e.line-1); marked {
			e.lease = unknownLease
		}
		switch {
		case e.key == "":
			return nil, lineError(e.line, "the key is empty")
		case !strings.HasPrefix(e.key, options.Prefix):
			return nil, lineError(e.line, "the key %q is outside the prefix %q", e.key, options.Prefix)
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

// checkJoint returns an error if a prefix and the keys have no separator between them, or all have two.
func checkJoint(prefix string, entries []entry) error {
	last, _ := utf8.DecodeLastRuneInString(prefix)
	doubled := last == '/' && len(entries) > 0
	for _, e := range entries {
		first, _ := utf8.DecodeRuneInString(e.key)
		if history.InWord(last) && history.InWord(first) {
			return lineError(e.line, "the key would become %q; end --add-prefix with a slash", prefix+e.key)
		}
		doubled = doubled && first == '/'
	}
	if doubled {
		return lineError(entries[0].line, "the key would become %q, with two slashes; "+
			"export with --strip-prefix, or remove the slash at the end of --add-prefix", prefix+entries[0].key)
	}
	return nil
}

func lineError(line int, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
}
