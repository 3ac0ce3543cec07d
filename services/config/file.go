package config

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

// fileReader converts a configuration file to settings. It takes the text of each value as written and
// lets the flag interpret it, so YAML's implicit types never change a string.
type fileReader struct {
	*parser
	name     string
	nested   map[string]string
	settings []setting
}

// fromFile reads the configuration file, a YAML mapping from flag names to values. A key without a
// value is ignored, because etcd's sample file lists every key; but see mustNotBeEmpty.
func (p *parser) fromFile(name string, read func(string) ([]byte, error)) []setting {
	data, err := read(name)
	if err != nil {
		if path, ok := errors.AsType[*fs.PathError](err); ok {
			err = path.Err
		}
		p.problem("cannot read the configuration file %s: %s", name, err)
		return nil
	}
	r := &fileReader{parser: p, name: name, nested: nestedKeys()}
	switch root, err := decode(data); {
	case err != nil:
		r.malformed(err)
	case root == nil:
		p.warn("the configuration file %s is empty, so every setting has its default", name)
	default:
		r.mapping("", root)
	}
	return r.settings
}

// decode returns the top-level mapping of a YAML file, or nil if the file has no content.
func decode(data []byte) (root *yaml.Node, _ error) {
	loader, err := yaml.NewLoader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	for {
		var document yaml.Node
		switch err := loader.Load(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil && strings.Contains(err.Error(), "unknown anchor"): // it quotes what may be a password
			return nil, errors.New("a value starts with *, but names no anchor: put it in quotes")
		case err != nil:
			return nil, err
		case len(document.Content) == 0 || isNull(document.Content[0]):
		case root != nil:
			return nil, errors.New("it has more than one document: remove the --- between them")
		case document.Content[0].Kind != yaml.MappingNode:
			return nil, errors.New("the top level must be a mapping from keys to values")
		default:
			root = document.Content[0]
		}
	}
}

func (r *fileReader) malformed(err error) {
	text := err.Error()
	if fault, ok := errors.AsType[*yaml.LoadError](err); ok {
		text = fault.Message
		line := fault.Mark.Line
		if fault.Stage == yaml.ScannerStage { // the token, such as an open quote, may have begun earlier
			line = cmp.Or(fault.ContextMark.Line, line)
		}
		if line > 0 {
			text = "line " + strconv.Itoa(line) + ": " + text
		}
	}
	r.problem("the configuration file %s is not valid YAML: %s", r.name, flatten(text))
}

// mapping reads the keys of the top level or of a section. As in etcd, their letter case does not matter.
func (r *fileReader) mapping(prefix string, node *yaml.Node) {
	lines, unique := map[string]int{}, *node
	unique.Content = nil
	for pair := range slices.Chunk(node.Content, 2) {
		key := pair[0]
		key.Value = strings.ToLower(key.Value)
		if first, ok := lines[key.Value]; ok {
			r.problem("key %s%s is in %s twice, on lines %d and %d: remove one", prefix, key.Value, r.name, first, key.Line)
			continue
		}
		lines[key.Value], unique.Content = key.Line, append(unique.Content, pair...)
	}
	var values map[string]yaml.Node
	if err := unique.Decode(&values); err != nil { // also resolves merge keys
		r.malformed(err)
		return
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		r.key(prefix+key, cmp.Or(value.Alias, &value))
	}
}

// key reads one key, whose path has a dot after each section.
func (r *fileReader) key(path string, value *yaml.Node) {
	from := "key " + path + " in " + r.name
	name, isNested := r.nested[path]
	flag, isSection := r.all.Lookup(cmp.Or(name, path)), len(r.keysOf(path)) > 0
	switch {
	case !isSection && !isNested && (flag == nil || path == flagConfigFile || askedFor(path)):
		r.unknown(path)
	case isEmpty(value) && flag != nil && !isNested && mustNotBeEmpty(flag.Name) && !r.isEtcds(flag):
		r.problems = append(r.problems, EmptyProtection(from))
	case isNull(value):
	case isSection && value.Kind == yaml.MappingNode:
		r.mapping(path+".", value)
	case isSection:
		r.problem("%s must be a mapping", from)
	case flag == nil:
		r.warn("%s is ignored: it has no flag, in etcd or in %s", from, r.program)
	default:
		current := cmp.Or(r.all.Lookup(renamedFlags()[flag.Name]), flag)
		switch text, err := flagText(current, value, r.isEtcds(current)); {
		case err != nil:
			r.problem("%s %s", from, err)
		case value.Kind == yaml.ScalarNode && text == "" && emptyMeansUnset(current):
		default:
			r.settings = append(r.settings, setting{flag, text, from})
		}
	}
}

// emptyMeansUnset reports whether a flag keeps its default if a file gives it an empty text, as it does in etcd.
// Templates write that for a setting that the user has left out.
func emptyMeansUnset(flag *pflag.Flag) bool {
	switch flag.Value.(type) {
	case *URLs, *Choice, *LogLevel:
		return true
	}
	return false
}

func (r *fileReader) unknown(path string) {
	hint := "keys are flag names; see --help"
	if parent, _, nested := strings.CutLast(path, "."); nested && parent != "" && len(r.keysOf(parent)) > 0 {
		hint = "the keys are " + strings.Join(r.keysOf(parent), ", ")
	}
	r.problem("unknown key %s in the configuration file %s (%s)", path, r.name, hint)
}

// keysOf returns the sorted keys of a section, or nil if there is no such section.
func (r *fileReader) keysOf(section string) (keys []string) {
	for path := range r.nested {
		if key, ok := strings.CutPrefix(path, section+"."); ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func isNull(node *yaml.Node) bool { return node.ShortTag() == "!!null" }

func isEmpty(node *yaml.Node) bool { return isNull(node) || node.Value == "" && len(node.Content) == 0 }

// mustNotBeEmpty reports whether an empty key would turn off a protection without notice. etcd's keys may be empty
// all the same, because its sample file and the templates that follow it have them so.
func mustNotBeEmpty(flag string) bool {
	return hasWord(ownFlags, flag) && (IsProtection(flag) || flag == "audit-log")
}

// flagText converts a value to the syntax of flag. If ignored is set, the flag has no effect in this program,
// so a list is accepted whatever the flag's type.
func flagText(flag *pflag.Flag, value *yaml.Node, ignored bool) (string, error) {
	kind, entries := flag.Value.Type(), []*yaml.Node{value}
	if value.Kind == yaml.SequenceNode && (ignored || kind == listType || kind == "urls" || hasWord(listFlags, flag.Name)) {
		entries = value.Content
	}
	texts := make([]string, len(entries))
	for i, entry := range entries {
		entry = cmp.Or(entry.Alias, entry)
		switch tag := entry.ShortTag(); {
		case entry.Kind != yaml.ScalarNode:
			return "", errors.New("must be one value, not a list or a mapping")
		case !strings.HasPrefix(tag, "!!") || tag == "!!binary":
			return "", errors.New("starts with a YAML tag: put the value in quotes")
		}
		texts[i] = scalarText(kind, entry)
	}
	return strings.Join(texts, ","), nil
}

// scalarText converts the spellings that etcd's files allow and its flags do not.
func scalarText(kind string, node *yaml.Node) string {
	text, isDuration := node.Value, kind == "duration"
	if kind == "bool" {
		switch strings.ToLower(text) {
		case "yes", "y", "on":
			return "true"
		case "no", "n", "off":
			return "false"
		}
	}
	if !isDuration && !strings.HasPrefix(kind, "int") && !strings.HasPrefix(kind, "uint") {
		return text
	}
	if number, err := strconv.ParseFloat(text, 64); err == nil && node.ShortTag() == "!!float" { // Helm writes 8.589934592e+09
		text = strconv.FormatFloat(number, 'f', -1, 64)
	}
	if nanoseconds, err := strconv.ParseInt(text, 0, 64); err == nil && isDuration {
		return strconv.FormatInt(nanoseconds, 10) + "ns"
	}
	return text
}

// flatten joins text into one line.
func flatten(text string) string { return strings.Join(strings.Fields(text), " ") }
