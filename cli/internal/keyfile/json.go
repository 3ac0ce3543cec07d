package keyfile

import (
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// binaryMark begins a JSON string whose rest is base64. JSON has no tags, and its names must be strings.
const binaryMark = binaryTag + " "

// appendJSON appends a key or value as a string.
func appendJSON(out, data []byte) ([]byte, error) {
	text := string(data)
	if !isText(data) || strings.HasPrefix(text, binaryMark) {
		text = binaryMark + base64.StdEncoding.EncodeToString(data)
	}
	quoted, err := jsontext.AppendQuote(out, text)
	return append(quoted[:len(out)], logging.EscapeJSON(quoted[len(out):])...), err
}

// jsonParser reads a mapping, the object of etcdctl or the array of Consul.
type jsonParser struct {
	*jsontext.Decoder

	contents *contents
	lineAt   func(int64) int
}

// parseJSON adds the entries of a file to c.
func parseJSON(c *contents, r io.Reader, lineAt func(int64) int) error {
	p := jsonParser{jsontext.NewDecoder(r, jsontext.AllowDuplicateNames(true)), c, lineAt} // Read names both lines
	err := p.file()
	if fault, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return lineError(lineAt(fault.ByteOffset), "invalid JSON: %v", fault.Err)
	}
	if fault, ok := errors.AsType[*json.SemanticError](err); ok {
		return lineError(lineAt(fault.ByteOffset), "%q is not as in the output of etcdctl or Consul",
			fault.JSONPointer)
	}
	return err
}

// line returns the line of the last token that was read.
func (p jsonParser) line() int { return p.lineAt(p.InputOffset() - 1) }

func (p jsonParser) file() (err error) {
	switch {
	case p.PeekKind() != '[':
		err = p.topObject()
	case p.contents.Flatten:
		err = lineError(1, "the file is a list, but --flatten needs a mapping")
	default:
		p.contents.entries, err = p.array(p.consulEntry)
		if err == nil && len(p.contents.entries) == 0 && p.contents.Complete {
			err = errNoKeys
		}
	}
	if err != nil {
		return err
	}
	if _, err := p.ReadToken(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, lineError(p.line(), "a second JSON value begins; a file must have only one"))
	}
	return nil
}

// array reads an array, and each of its elements with next.
func (p jsonParser) array(next func() (entry, error)) ([]entry, error) {
	if _, err := p.ReadToken(); err != nil {
		return nil, err
	}
	var entries []entry
	for p.PeekKind() != ']' {
		e, err := next()
		if err != nil {
			return nil, err
		}
		e.line = p.line()
		entries = append(entries, e)
	}
	_, err := p.ReadToken()
	return entries, err
}

// The flags with which Consul's clients mark the keys of their locks and semaphores.
const (
	consulLock      = 0x2ddccbc058a50c18
	consulSemaphore = 0xe0f69a2baa414de0
)

func (p jsonParser) consulEntry() (entry, error) {
	var e struct {
		Key       string  `json:"key"`
		Value     []byte  `json:"value"`
		Flags     *uint64 `json:"flags"`
		Namespace string  `json:"namespace"`
		Partition string  `json:"partition"`
	}
	// Other members could be those of etcdctl's list, whose keys are in base64.
	err := json.UnmarshalDecode(p.Decoder, &e, json.RejectUnknownMembers(true))
	if err != nil {
		return entry{}, err
	}
	if e.Flags == nil {
		return entry{}, lineError(p.line(), `the entry has no "flags", so it is not from "consul kv export" and `+
			`its value may not be base64; write the file as one object, as in {"KEY": "VALUE"}`)
	}
	result := entry{key: e.Key, value: string(e.Value)}
	if *e.Flags == consulLock || *e.Flags == consulSemaphore {
		result.lease = unknownLease
	}
	return result, nil
}

func (p jsonParser) etcdctlEntry() (entry, error) {
	var e struct {
		Key   []byte `json:"key"`
		Value []byte `json:"value"`
		Lease int64  `json:"lease"`
	}
	err := json.UnmarshalDecode(p.Decoder, &e)
	return entry{key: string(e.Key), value: string(e.Value), lease: e.Lease}, err
}

// object reads an object, and the value of each of its members with next.
func (p jsonParser) object(next func(name string, line int) error) error {
	if _, err := p.ReadToken(); err != nil {
		return err
	}
	for p.PeekKind() != '}' {
		name, err := p.scalar()
		if err == nil {
			err = next(name, p.line())
		}
		if err != nil {
			return err
		}
	}
	_, err := p.ReadToken()
	return err
}

// value adds the entry of a key, or those of its members. The key is in so many nested objects.
func (p jsonParser) value(key string, line, depth int) error {
	kind := p.PeekKind()
	if kind != '{' && kind != '[' {
		value, err := p.scalar()
		return cmp.Or(err, p.contents.add(entry{key: key, value: value, line: line}))
	}
	if err := cmp.Or(p.contents.checkNested(kind == '[', depth, line), p.contents.addSection(key, line)); err != nil {
		return err
	}
	return p.object(func(name string, line int) error { return p.value(join(key, name), line, depth+1) })
}

// topObject reads the object that is the file. That of etcdctl is known by its header, which may be any of its members.
func (p jsonParser) topObject() error {
	c := p.contents
	var kvs, leased []entry
	var header struct {
		Revision int64 `json:"revision"`
	}
	nestedLine, members := 0, 0
	err := p.object(func(name string, line int) (err error) {
		members++
		switch kind := p.PeekKind(); {
		case kind == '[' && name == leasedMember:
			leased, err = p.array(p.leasedKey)
		case kind == '{' && name == "header" && !c.Flatten:
			nestedLine, err = line, json.UnmarshalDecode(p.Decoder, &header)
		case kind == '[' && name == "kvs" && !c.Flatten:
			nestedLine = line
			kvs, err = p.array(p.etcdctlEntry)
		default:
			err = p.value(name, line, 0)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case nestedLine == 0 && members > 0 && len(c.entries) == 0 && c.Complete:
		return errNoKeys
	case nestedLine == 0:
		markLeased(c.entries, leased)
		return nil
	case header.Revision == 0 || slices.ContainsFunc(c.entries, notOfEtcdctl):
		return c.checkNested(false, 0, nestedLine)
	}
	err = checkEtcdctl(c.entries, kvs, c.Complete)
	c.entries = kvs
	return err
}

func notOfEtcdctl(member entry) bool { return member.key != "more" && member.key != "count" }

func (p jsonParser) leasedKey() (entry, error) {
	if p.PeekKind() != '"' {
		return entry{}, lineError(p.line(), "%q must be a list of keys", leasedMember)
	}
	key, err := p.scalar()
	return entry{key: key}, err
}

func markLeased(entries, leased []entry) {
	keys := map[string]bool{}
	for _, e := range leased {
		keys[e.key] = true
	}
	for i, e := range entries {
		if keys[e.key] {
			entries[i].lease = unknownLease
		}
	}
}

// scalar returns the bytes of a string, or the characters of a number or literal.
func (p jsonParser) scalar() (string, error) {
	token, err := p.ReadToken()
	if err != nil {
		return "", err
	}
	text, binary := strings.CutPrefix(token.String(), binaryMark)
	if binary {
		return decodeBase64(text, p.line())
	}
	return text, nil
}

// checkEtcdctl returns an error if etcdctl has left out keys or values, which an import would delete or empty.
// Unless the output must be complete, it may be that of a filter.
func checkEtcdctl(members, kvs []entry, complete bool) error {
	for _, m := range members {
		if m.key == "more" && m.value == "true" || m.key == "count" && m.value != "0" && len(kvs) == 0 {
			return lineError(m.line, "etcdctl has left out keys; run it without --limit, --count-only "+
				"and filters such as --min-mod-rev")
		}
		if complete && m.key == "count" && m.value != strconv.Itoa(len(kvs)) {
			return lineError(m.line, "etcdctl has left out keys, which --delete-extra would delete: it counts %q, "+
				"but lists %d; run it without filters such as --min-mod-rev", m.value, len(kvs))
		}
	}
	if complete && len(kvs) == 0 {
		return errNoKeys
	}
	for _, kv := range kvs {
		if kv.value != "" {
			return nil
		}
	}
	if len(kvs) > 0 {
		return lineError(kvs[0].line, `no key has a value, as after "etcdctl get --keys-only"; `+
			`if they are really empty, use "holdfast export"`)
	}
	return nil
}
