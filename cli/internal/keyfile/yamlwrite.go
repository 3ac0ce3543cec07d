package keyfile

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// typed matches the start of the text that some YAML readers take for a number, a date, a Boolean or a directive.
// The library quotes only what it would misread itself.
var typed = regexp.MustCompile(`^(?i:[-+.]?\d|(y|n|yes|no|on|off|=|<<)$)`)

// yamlNode returns a key or value in the most readable style that keeps its bytes.
func yamlNode(data []byte) *yaml.Node {
	if !isText(data) {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: binaryTag, Value: base64.StdEncoding.EncodeToString(data)}
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: string(data)}
	switch text := n.Value; {
	case strings.ContainsFunc(text, isInvisible): // only this style has escapes
		n.Style = yaml.DoubleQuotedStyle
	case !strings.Contains(text, "\n"):
		if typed.MatchString(text) || startsInvisibly(text) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case strings.TrimSpace(text) != strings.TrimSuffix(text, "\n"), text == "\n":
		n.Style = yaml.DoubleQuotedStyle // a block would depend on blanks at its ends, which editors remove
	default:
		n.Style = yaml.LiteralStyle
	}
	return n
}

// isInvisible reports whether a character beyond ASCII could hide or reorder text in a review, as U+202E does.
func isInvisible(r rune) bool { return r >= utf8.RuneSelf && !unicode.IsGraphic(r) }

// startsInvisibly reports whether the first character of a text is a space or is invisible.
func startsInvisibly(text string) bool {
	first, _ := utf8.DecodeRuneInString(text)
	return unicode.IsSpace(first) || isInvisible(first)
}

// standIn replaces two kinds of characters while the library writes an entry. One is the invisible ones, which the
// library would not escape. The other is those beyond U+FFFF, such as an emoji. YAML allows them in every style, but
// the library escapes them, and then puts all lines of the value on one. standIn is itself invisible.
const standIn = '\ue000'

// appendYAML appends one entry of a block mapping.
func appendYAML(out, key, value []byte) ([]byte, error) {
	mapping := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{yamlNode(key), yamlNode(value)}}
	var replaced []rune
	for _, n := range mapping.Content {
		n.Value = strings.Map(func(r rune) rune {
			if r <= 0xffff && !isInvisible(r) {
				return r
			}
			replaced = append(replaced, r)
			return standIn
		}, n.Value)
	}
	text, err := yaml.Dump(mapping, yaml.WithLineWidth(-1))
	for _, r := range replaced {
		before, after, _ := bytes.Cut(text, []byte(string(standIn)))
		out, text = append(out, before...), after
		switch {
		case !isInvisible(r):
			out = utf8.AppendRune(out, r)
		case r <= 0xffff:
			out = fmt.Appendf(out, `\u%04X`, r)
		default:
			out = fmt.Appendf(out, `\U%08X`, r)
		}
	}
	return append(out, text...), err
}
