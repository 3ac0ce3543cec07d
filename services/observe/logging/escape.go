package logging

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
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

// EscapeJSON replaces the unprintable characters that JSON allows in strings, such as U+009B and U+202E, with
// escapes. The result has the same value, and cannot send commands to a terminal.
// It may share memory with text.
func EscapeJSON(text []byte) []byte {
	unprintable := func(r rune) bool { return r > '~' && !unicode.IsGraphic(r) }
	if !bytes.ContainsFunc(text, unprintable) {
		return text
	}
	var escaped []byte
	for _, r := range string(text) {
		if !unprintable(r) {
			escaped = utf8.AppendRune(escaped, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}

var plainWord = regexp.MustCompile(`^[\w/.:,=@%+-]+$`)

// ShellWord returns text as one printable argument of a command that a user may paste into a shell.
func ShellWord(text string) string {
	switch {
	case plainWord.MatchString(text):
		return text
	case EscapeLine(text) == text:
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	word := []byte("$'")
	for _, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			word = fmt.Appendf(word, `\%03o`, b)
		} else {
			word = append(word, b)
		}
	}
	return string(word) + "'"
}
