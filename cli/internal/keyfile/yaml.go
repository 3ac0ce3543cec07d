package keyfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const binaryTag = "!!binary"

// version12 matches the start of a file up to the last digit of the directive %YAML 1.2.
var version12 = regexp.MustCompile(`^(?:(?:[ \t]*(?:#.*)?|%TAG.*)\r?\n)*%YAML[ \t]+1\.2\b`)

// asVersion11 returns the text of r, which begins with start, with %YAML 1.1 in place of %YAML 1.2. The library
// refuses the latter. The versions differ in the types of values, which an import ignores.
func asVersion11(r *bufio.Reader, start []byte) io.Reader {
	directive := bytes.Clone(version12.Find(start))
	if directive == nil {
		return r
	}
	directive[len(directive)-1] = '1'
	_, _ = r.Discard(len(directive)) // those bytes are in the buffer
	return io.MultiReader(bytes.NewReader(directive), r)
}

// parseYAML adds the entries of a file to c.
func parseYAML(c *contents, r io.Reader, lineAt func(int64) int) error {
	loader, err := yaml.NewLoader(r)
	if err != nil {
		return err
	}
	var root *yaml.Node
	for {
		var document yaml.Node
		err := loader.Load(&document)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return syntaxError(err, lineAt)
		}
		switch content := document.Content[0]; {
		case isBlank(content):
		case root != nil:
			return lineError(content.Line, "a second YAML document begins; a file must be one mapping")
		case content.Kind != yaml.MappingNode:
			return lineError(content.Line, `expected a mapping, with a line "KEY: VALUE" for each key`)
		default:
			root = content
		}
	}
	if root == nil {
		return errNoContent
	}
	w := &yamlWalker{contents: c, aliased: map[*yaml.Node]bool{}}
	w.findAliases(root)
	if err := w.mapping(root, "", 0); err != nil {
		return err
	}
	if c.Complete && len(root.Content) > 0 && len(c.entries) == 0 {
		return errNoKeys
	}
	return nil
}

// yamlWalker turns the nodes of a document into entries.
type yamlWalker struct {
	*contents

	// aliased has the nodes to which an alias refers.
	aliased map[*yaml.Node]bool
	// spareMembers is how many more members may be visited. A few aliases can stand for billions of them.
	spareMembers int
}

func (w *yamlWalker) findAliases(root *yaml.Node) {
	const aliasedMembersMax = 1 << 20
	w.spareMembers = aliasedMembersMax
	var visit func(*yaml.Node)
	visit = func(n *yaml.Node) {
		w.spareMembers++
		if n.Alias != nil {
			w.aliased[n.Alias] = true
		}
		for _, child := range n.Content {
			visit(child)
		}
	}
	visit(root)
}

// member is a name in a mapping, with its value.
type member struct {
	name  string
	value *yaml.Node
	line  int
}

// mapping adds the entries of a mapping that has a path, and is in so many others.
func (w *yamlWalker) mapping(n *yaml.Node, path string, depth int) error {
	members, err := w.members(n, depth)
	if err != nil {
		return err
	}
	for _, m := range members {
		e := entry{key: join(path, m.name), line: m.line}
		switch {
		case isBlank(m.value) && w.isAmbiguous(n, m.name, depth):
			err = lineError(m.line, `%q has no value; write "KEY: VALUE", with "" for an empty value`, m.name)
		case m.value.Kind == yaml.ScalarNode:
			if e.value, err = w.scalar(m.value, m.line); err == nil {
				err = w.add(e)
			}
		default:
			err = cmp.Or(w.checkNested(m.value.Kind == yaml.SequenceNode, depth, m.line), w.addSection(e.key, m.line))
			if err == nil {
				err = w.mapping(m.value, e.key, depth+1)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isAmbiguous reports whether a name without a value in a mapping may stand for something other than an empty value:
// for a placeholder such as {name}, for a pair that lacks the space after its colon, or for a section whose keys are
// commented out, and would be deleted.
func (w *yamlWalker) isAmbiguous(mapping *yaml.Node, name string, depth int) bool {
	inBraces := mapping.Style&yaml.FlowStyle != 0
	return inBraces && (depth > 0 || strings.Contains(name, ":")) || w.Flatten && w.Complete
}

// members returns the members of a mapping. With Flatten they include those that "<<" merges into it, unless it has
// its own of the same name.
func (w *yamlWalker) members(n *yaml.Node, depth int) (members []member, _ error) {
	if n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!map" {
		return nil, lineError(n.Line, "the mapping has the tag %q, which an import cannot apply", n.Tag)
	}
	if w.spareMembers -= 1 + len(n.Content)/2; w.spareMembers < 0 {
		return nil, lineError(n.Line, "the aliases of the file stand for too many keys")
	}
	var merged []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], cmp.Or(pair[1].Alias, pair[1])
		isMerge := w.Flatten && key.Value == "<<" && key.Style == 0
		switch {
		case key.Style == 0 && startsInvisibly(key.Value): // as in pasted indentation, or in concatenated files
			return nil, lineError(key.Line, "the key starts with %U; remove that character, or put the key in quotes",
				[]rune(key.Value)[0])
		case isBlank(value) && key.LineComment+value.LineComment != "":
			return nil, lineError(key.Line, `the value is only a comment; quote it, or write "" for an empty value`)
		case isMerge && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case isMerge && value.Kind == yaml.MappingNode:
			merged = append(merged, value)
		default:
			name, err := w.scalar(cmp.Or(key.Alias, key), key.Line)
			if err != nil {
				return nil, err
			}
			members = append(members, member{name: name, value: value, line: key.Line})
		}
	}
	return w.merge(members, merged, depth)
}

// merge appends the members of some mappings whose names are new. An earlier mapping takes precedence.
func (w *yamlWalker) merge(members []member, mappings []*yaml.Node, depth int) ([]member, error) {
	if len(mappings) == 0 {
		return members, nil
	}
	owner := map[string]int{} // the index of the mapping that has supplied a name
	for _, m := range members {
		owner[m.name] = -1
	}
	for i, n := range mappings {
		mapping := cmp.Or(n.Alias, n)
		if err := w.checkNested(mapping.Kind != yaml.MappingNode, depth, n.Line); err != nil {
			return nil, err
		}
		inherited, err := w.members(mapping, depth+1)
		if err != nil {
			return nil, err
		}
		for _, m := range inherited {
			if first, taken := owner[m.name]; !taken || first == i { // Read refuses a name that one mapping repeats
				owner[m.name], members = i, append(members, m)
			}
		}
	}
	return members, nil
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
func (w *yamlWalker) scalar(n *yaml.Node, line int) (string, error) {
	tagged := n.Tag == "!" || n.Style&yaml.TaggedStyle != 0 && n.Tag != "!!str"
	// An anchor that nothing uses is more likely the first word of the text.
	anchored := n.Anchor != "" && n.Style == 0 && (isBlank(n) || !w.aliased[n])
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", lineError(line, "the key is a list or a mapping; put it in quotes")
	case n.Tag == binaryTag:
		return decodeBase64(strings.Join(strings.Fields(n.Value), ""), line)
	case tagged, anchored:
		return "", lineError(line, "YAML would drop the word that starts with ! or &; put the value in quotes")
	}
	return n.Value, nil
}

func decodeBase64(text string, line int) (string, error) {
	decoded, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", lineError(line, "%v", err)
	}
	return string(decoded), nil
}
