package config

import (
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Credential returns the text of a file of credentials, without the byte order mark and the surrounding space that an
// editor may have added. It converts UTF-16, which PowerShell writes, and leaves all other bytes as they are.
func Credential(file []byte) (string, error) {
	text, err := decodeText(file)
	return strings.TrimSpace(text), err
}

func decodeText(file []byte) (string, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	return string(text), err
}

// comment starts with a # at the beginning of a line or after a space, as in a shell.
var comment = regexp.MustCompile(`(^|\s)#.*`)

// CredentialLines is Credential for a file with an entry on each line. It returns all lines, so that errors can give
// their numbers. Those that have only a comment are empty.
func CredentialLines(file []byte) ([]string, error) {
	text, err := decodeText(file)
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimSpace(comment.ReplaceAllString(line, ""))
	}
	return lines, err
}
