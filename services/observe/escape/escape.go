// Package escape makes a client's text safe to print. For sizes, use go-humanize.
package escape

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line replaces unprintable characters and bytes that are not UTF-8 with Go's escapes, so that the
// text can neither add rows to a table nor send commands to a terminal.
func Line(text string) string { return except(text, unicode.IsPrint) }

// Lines is like Line, but keeps newlines, tabs and all kinds of spaces.
func Lines(text string) string {
	return except(text, func(r rune) bool { return unicode.IsGraphic(r) || r == '\n' || r == '\t' })
}

// Key is like Line, and also doubles backslashes, so that different keys never look alike.
func Key(text string) string {
	return except(text, func(r rune) bool { return unicode.IsPrint(r) && r != '\\' })
}

func except(text string, keep func(rune) bool) string {
	var escaped strings.Builder
	for text != "" {
		char, size := utf8.DecodeRuneInString(text)
		part := text[:size]
		if !keep(char) || !utf8.ValidString(part) {
			quoted := strconv.Quote(part)
			part = quoted[1 : len(quoted)-1]
		}
		escaped.WriteString(part)
		text = text[size:]
	}
	return escaped.String()
}
