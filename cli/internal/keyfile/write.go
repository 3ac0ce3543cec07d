package keyfile

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// These comments enclose the YAML of a Writer. Its first entries would otherwise pass for a whole file, and an
// import could delete the other keys.
const (
	startMark = "# Start of export."
	endMark   = "# End of export."
)

// A key that had a lease follows the comment leaseMark in YAML, and is in the list leasedMember in JSON. An import
// would otherwise create it without a lease, so that a lock would never be released.
const (
	leaseMark    = "# The next key has a lease."
	leasedMember = "!!leased"
)

const markBytesMax = max(len(startMark), len(endMark), len(leaseMark))

// Writer writes a file one entry at a time. Read refuses the file until Finish has completed it.
type Writer struct {
	// Keys and Bytes count what has been added.
	Keys, Bytes int64

	out    *bufio.Writer
	asJSON bool
	// leased has the items of leasedMember.
	leased [][]byte
}

// NewWriter returns a Writer of YAML or of JSON.
func NewWriter(w io.Writer, asJSON bool) *Writer {
	const bufferBytes = 64 << 10
	return &Writer{out: bufio.NewWriterSize(w, bufferBytes), asJSON: asJSON}
}

// Add writes an entry. The caller passes the keys in ascending order.
func (w *Writer) Add(key, value []byte, leased bool) error {
	text, err := w.encode(w.out.AvailableBuffer(), key, value, leased)
	if err != nil {
		return err
	}
	w.Keys++
	w.Bytes += int64(len(text))
	_, err = w.out.Write(text)
	return err
}

func (w *Writer) encode(out, key, value []byte, leased bool) ([]byte, error) {
	if !w.asJSON {
		if w.Keys == 0 {
			out = append(out, startMark+" Import refuses this file if its end is missing.\n"...)
		}
		if leased {
			out = append(out, leaseMark+" Import does not create it.\n"...)
		}
		return appendYAML(out, key, value)
	}
	before := ",\n  "
	if w.Keys == 0 {
		before = "{\n  "
	}
	out = append(out, before...)
	keyStart := len(out)
	out, keyErr := appendJSON(out, key)
	if leased {
		w.leased = append(w.leased, bytes.Clone(out[keyStart:]))
	}
	out, valueErr := appendJSON(append(out, ": "...), value)
	return out, cmp.Or(keyErr, valueErr)
}

// Finish completes the file.
func (w *Writer) Finish() error {
	switch {
	case w.Keys == 0:
		return w.end("{}\n")
	case len(w.leased) > 0:
		return w.end(fmt.Sprintf(",\n  %q: [%s]\n}\n", leasedMember, bytes.Join(w.leased, []byte(", "))))
	case w.asJSON:
		return w.end("\n}\n")
	}
	return w.end(endMark + "\n")
}

func (w *Writer) end(text string) error {
	_, err := w.out.WriteString(text)
	return cmp.Or(err, w.out.Flush())
}

// isText reports whether data is UTF-8 without other control characters than tabs and line endings.
func isText(data []byte) bool {
	return utf8.Valid(data) && !bytes.ContainsFunc(data, func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	})
}
