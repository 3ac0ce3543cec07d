package logging

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file makes a client's text safe to print. For sizes, use go-humanize.

// EscapeLine replaces unprintable characters and bytes that are not UTF-8 with Go's escapes, so that the
// text can neither add rows to a table nor send commands to a terminal.
func EscapeLine(text string) string { return except(text, unicode.IsPrint) }

// EscapeLines is like EscapeLine, but keeps newlines, tabs and all kinds of spaces.
func EscapeLines(text string) string {
	return except(text, func(r rune) bool { return unicode.IsGraphic(r) || r == '\n' || r == '\t' })
}

// EscapeKey is like EscapeLine, and also doubles backslashes, so that different keys never look alike.
func EscapeKey(text string) string {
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
