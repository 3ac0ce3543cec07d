package keyfile

import (
	"cmp"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"strings"
)

// binaryMark begins a JSON string whose rest is base64. JSON has no tags, and its names must be strings.
const binaryMark = binaryTag + " "

// appendJSON appends a key or value as a string.
func appendJSON(out, data []byte) ([]byte, error) {
	text := string(data)
	if !isText(data) || strings.HasPrefix(text, binaryMark) {
		text = binaryMark + base64.StdEncoding.EncodeToString(data)
	}
	return jsontext.AppendQuote(out, text)
}

// jsonParser reads a flat object, the object of etcdctl or the array of Consul.
type jsonParser struct {
	*jsontext.Decoder

	lineAt func(int64) int
}

// parseJSON returns the entries in the order of the file.
func parseJSON(r io.Reader, lineAt func(int64) int) ([]entry, error) {
	p := jsonParser{jsontext.NewDecoder(r, jsontext.AllowDuplicateNames(true)), lineAt} // Read names both lines
	entries, err := p.file()
	if fault, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, lineError(lineAt(fault.ByteOffset), "invalid JSON: %v", fault.Err)
	}
	if fault, ok := errors.AsType[*json.SemanticError](err); ok {
		return nil, lineError(lineAt(fault.ByteOffset), "%q is not as in the output of etcdctl or Consul",
			fault.JSONPointer)
	}
	return entries, err
}

// line returns the line of the last token that was read.
func (p jsonParser) line() int { return p.lineAt(p.InputOffset() - 1) }

func (p jsonParser) file() (entries []entry, err error) {
	if p.PeekKind() == '[' {
		entries, err = p.array(p.consulEntry)
	} else {
		entries, err = p.object()
	}
	if err != nil {
		return nil, err
	}
	if _, err := p.ReadToken(); !errors.Is(err, io.EOF) {
		return nil, cmp.Or(err, lineError(p.line(), "a second JSON value begins; a file must have only one"))
	}
	return entries, nil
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

func (p jsonParser) consulEntry() (entry, error) {
	var e struct {
		Key       string `json:"key"`
		Value     []byte `json:"value"`
		Flags     uint64 `json:"flags"`
		Namespace string `json:"namespace"`
		Partition string `json:"partition"`
	}
	// Other members could be those of etcdctl's list, whose keys are in base64.
	err := json.UnmarshalDecode(p.Decoder, &e, json.RejectUnknownMembers(true))
	return entry{key: e.Key, value: string(e.Value)}, err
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

// object reads a flat object. That of etcdctl is known by its header, which may be any of its members.
func (p jsonParser) object() ([]entry, error) {
	if _, err := p.ReadToken(); err != nil {
		return nil, err
	}
	var members, kvs []entry
	var header struct {
		Revision int64 `json:"revision"`
	}
	nestedLine := 0
	for p.PeekKind() != '}' {
		name, err := p.scalar()
		if err != nil {
			return nil, err
		}
		member := entry{key: name, line: p.line()}
		switch kind := p.PeekKind(); {
		case kind == '{' && name == "header":
			nestedLine, err = member.line, json.UnmarshalDecode(p.Decoder, &header)
		case kind == '[' && name == "kvs":
			nestedLine = member.line
			kvs, err = p.array(p.etcdctlEntry)
		case kind == '{', kind == '[':
			err = nestedError(member.line)
		default:
			member.value, err = p.scalar()
			members = append(members, member)
		}
		if err != nil {
			return nil, err
		}
	}
	_, err := p.ReadToken()
	switch {
	case err != nil || nestedLine == 0:
		return members, err
	case header.Revision == 0:
		return nil, nestedError(nestedLine)
	}
	return kvs, checkEtcdctl(members, kvs)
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
func checkEtcdctl(members, kvs []entry) error {
	for _, m := range members {
		if m.key == "more" && m.value == "true" || m.key == "count" && m.value != "0" && len(kvs) == 0 {
			return lineError(m.line, "etcdctl has left out keys; run it without --limit and --count-only")
		}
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
