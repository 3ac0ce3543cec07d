package history

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/data/kubernetes"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// patchWriter writes the differences between two states as a unified diff.
type patchWriter struct {
	out                 io.Writer
	colour, showSecrets bool
	// then and now say where each state is, as in "at revision 7".
	then, now string
}

// The SGR parameters of the kinds of lines.
const (
	bold  = "1"
	red   = "31"
	green = "32"
	cyan  = "36"
)

func (p patchWriter) write(d history.Difference) error {
	var b strings.Builder
	key := showKey(d.Key())
	p.line(&b, bold, fmt.Sprintf("--- %s\t%s", key, label(d.Then, p.then)))
	p.line(&b, bold, fmt.Sprintf("+++ %s\t%s", key, label(d.Now, p.now)))
	switch {
	case d.Then != nil && d.Now != nil && bytes.Equal(d.Then.GetValue(), d.Now.GetValue()):
		p.line(&b, "", "Only the lease differs.")
	case !p.showSecrets && (isSecret(d.Then) || isSecret(d.Now)):
		p.line(&b, "", "The Secret differs. Pass --show-secrets to see its contents.")
	default:
		then, now := render(d)
		_, hunks, _ := strings.Cut(udiff.Unified("", "", then, now), "\n+++ \n")
		for line := range strings.Lines(hunks) {
			p.line(&b, map[byte]string{'-': red, '+': green, '@': cyan}[line[0]], strings.TrimSuffix(line, "\n"))
		}
	}
	_, err := io.WriteString(p.out, b.String())
	return err
}

func (p patchWriter) line(b *strings.Builder, style, text string) {
	if p.colour && style != "" {
		text = "\x1b[" + style + "m" + text + "\x1b[0m"
	}
	b.WriteString(text + "\n")
}

func atRevision(revision int64) string { return fmt.Sprint("at revision ", revision) }

func label(kv *mvccpb.KeyValue, place string) string {
	switch {
	case kv == nil:
		return "absent " + place
	case kv.GetLease() != 0:
		return fmt.Sprintf("%s, with lease %x", place, kv.GetLease())
	}
	return place
}

func isSecret(kv *mvccpb.KeyValue) bool {
	object := kubernetes.Parse(kv.GetValue())
	return object != nil && object.Secret()
}

// render returns two different values as printable lines, in the most readable form in which they still differ.
func render(d history.Difference) (then, now string) {
	for _, form := range []func([]byte) string{decoded, verbatim, dump} {
		lines := func(kv *mvccpb.KeyValue) string {
			if kv == nil {
				return ""
			}
			return form(kv.GetValue()) + "\n"
		}
		if then, now = lines(d.Then), lines(d.Now); then != now {
			break
		}
	}
	return then, now
}

// decodedBytesMax limits the decoded form of a value, which can be much larger than the value.
const decodedBytesMax = 16 << 20

// decoded returns a Kubernetes object as a tree of fields, JSON with indentation, and anything else verbatim.
func decoded(value []byte) string {
	if object := kubernetes.Parse(value); object != nil {
		if tree, cut := object.Tree(decodedBytesMax); tree != "" && !cut {
			return tree
		} else if e := object.Encryption; e != nil {
			return fmt.Sprintf("Encrypted by Kubernetes with %s, key %s: %d bytes, SHA-256 %x", e.Provider, e.Name, len(value), sha256.Sum256(value))
		}
	}
	var indented bytes.Buffer
	if indentationBytes(value) <= decodedBytesMax && json.Indent(&indented, bytes.TrimSpace(value), "", "  ") == nil {
		value = indented.Bytes()
	}
	return verbatim(value)
}

// indentationBytes estimates how much json.Indent would add, which grows with the square of the nesting.
func indentationBytes(value []byte) (total int) {
	depth := 0
	for _, b := range value {
		switch b {
		case '{', '[':
			depth++
		case '}', ']':
			depth = max(0, depth-1)
		case ',':
		default:
			continue
		}
		total += 2 * depth
	}
	return total
}

// verbatim returns text with its invisible characters as Go escapes, and binary data as a dump.
func verbatim(value []byte) string {
	if !utf8.Valid(value) || bytes.IndexByte(value, 0) >= 0 {
		return dump(value)
	}
	return logging.EscapeLines(string(value))
}

func dump(value []byte) string { return strings.TrimSuffix(hex.Dump(value), "\n") }
