package keyfile

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

const binaryTag = "!!binary"

// parseYAML returns the entries in the order of the file.
func parseYAML(r io.Reader, lineAt func(int64) int) ([]entry, error) {
	loader, err := yaml.NewLoader(r)
	if err != nil {
		return nil, err
	}
	var root *yaml.Node
	for {
		var document yaml.Node
		err := loader.Load(&document)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, syntaxError(err, lineAt)
		}
		switch content := document.Content[0]; {
		case isBlank(content):
		case root != nil:
			return nil, lineError(content.Line, "a second YAML document begins; a file must be one mapping")
		case content.Kind != yaml.MappingNode:
			return nil, lineError(content.Line, `expected a mapping, with a line "KEY: VALUE" for each key`)
		default:
			root = content
		}
	}
	if root == nil {
		return nil, errNoContent
	}
	var entries []entry
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := pair[0], pair[1]
		if isBlank(value) && key.LineComment+value.LineComment != "" {
			return nil, lineError(key.Line, `the value is only a comment; quote it, or write "" for an empty value`)
		}
		keyBytes, keyErr := scalar(key, key.Line)
		valueBytes, valueErr := scalar(value, key.Line)
		if err := cmp.Or(keyErr, valueErr); err != nil {
			return nil, err
		}
		entries = append(entries, entry{key: keyBytes, value: valueBytes, line: key.Line})
	}
	return entries, nil
}

func isBlank(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Value == "" && n.Style == 0 }

func syntaxError(err error, lineAt func(int64) int) error {
	fault, ok := errors.AsType[*yaml.LoadError](err)
	switch {
	case !ok:
		return err
	case fault.Stage == yaml.ReaderStage:
		return lineError(lineAt(int64(fault.Mark.Index)), "%s; the file must be UTF-8 text", fault.Message)
	case fault.ContextMsg != "" && fault.Stage == yaml.ScannerStage: // the token, such as an open quote, began earlier
		return lineError(fault.ContextMark.Line, "invalid YAML: %s %s", fault.Message, fault.ContextMsg)
	}
	return lineError(fault.Mark.Line, "invalid YAML: %s", fault.Message)
}

// scalar returns the characters of a key or value as they were typed, whichever type YAML would give them.
func scalar(n *yaml.Node, line int) (string, error) {
	n = cmp.Or(n.Alias, n)
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", nestedError(line)
	case n.Tag == binaryTag:
		return decodeBase64(strings.Join(strings.Fields(n.Value), ""), line)
	case n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str", n.Anchor != "" && isBlank(n):
		return "", lineError(line, "YAML would drop the word that starts with ! or &; put the value in quotes")
	}
	return n.Value, nil
}

func nestedError(line int) error {
	return lineError(line, "the value is nested; write each full key by itself, or put the value in quotes")
}

func decodeBase64(text string, line int) (string, error) {
	decoded, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", lineError(line, "%v", err)
	}
	return string(decoded), nil
}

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
	case strings.ContainsAny(text, "\u2028\u2029"): // YAML 1.1 takes them for line breaks, and YAML 1.2 does not
		n.Style = yaml.DoubleQuotedStyle
	case !strings.Contains(text, "\n"):
		if typed.MatchString(text) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case strings.TrimSpace(text) != strings.TrimSuffix(text, "\n"), text == "\n":
		n.Style = yaml.DoubleQuotedStyle // a block would depend on blanks at its ends, which editors remove
	default:
		n.Style = yaml.LiteralStyle
	}
	return n
}

// standIn replaces each character beyond U+FFFF, such as an emoji, while the library writes an entry. YAML allows
// those characters in every style, but the library escapes them, and then puts all lines of the value on one.
const standIn = '\ue000'

// appendYAML appends one entry of a block mapping.
func appendYAML(out, key, value []byte) ([]byte, error) {
	mapping := &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{yamlNode(key), yamlNode(value)}}
	var replaced []rune
	for _, n := range mapping.Content {
		if strings.HasPrefix(n.Value, "\ufeff") {
			continue // after a byte order mark, the library escapes every character, also standIn
		}
		n.Value = strings.Map(func(r rune) rune {
			if r != standIn && r <= 0xffff {
				return r
			}
			replaced = append(replaced, r)
			return standIn
		}, n.Value)
	}
	text, err := yaml.Dump(mapping, yaml.WithLineWidth(-1))
	for _, r := range replaced {
		before, after, _ := bytes.Cut(text, []byte(string(standIn)))
		out, text = utf8.AppendRune(append(out, before...), r), after
	}
	return append(out, text...), err
}
