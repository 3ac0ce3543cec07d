package keyfile

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func read(t *testing.T, text string) map[string]string {
	t.Helper()
	return readWith(t, text, Options{})
}

func readWith(t *testing.T, text string, options Options) map[string]string {
	t.Helper()
	file, err := Read(strings.NewReader(text), options)
	require.NoError(t, err, text)
	contents, previous := map[string]string{}, ""
	for kv := range file.Keys() {
		require.Greater(t, string(kv.GetKey()), previous)
		previous = string(kv.GetKey())
		contents[previous] = string(kv.GetValue())
	}
	return contents
}

func write(t *testing.T, contents map[string]string, asJSON bool) string {
	t.Helper()
	var text strings.Builder
	w := NewWriter(&text, asJSON)
	for _, key := range slices.Sorted(maps.Keys(contents)) {
		require.NoError(t, w.Add([]byte(key), []byte(contents[key]), false))
	}
	require.NoError(t, w.Finish())
	return text.String()
}

// randomBytes mixes the syntax of both formats with arbitrary bytes.
func randomBytes(random *rand.Rand) string {
	pieces := slices.Concat(
		strings.Fields(`a b no null ~ 010 1.10 2026-01-31 --- ... << = : - ? # | > ' " \ { } [ ] , & * ! % @ é 😀`),
		[]string{" ", " ", "\n", "\n", "\n", "\t", "\r", "\r\n", "\u0085", "\u00a0", "\u2028", "\u2029", "\ufeff"},
		[]string{"\u202e", "\u200d", "\U000e0041"},
		[]string{"\ue000", "\U0010ffff", "\ufffd", "\uffff", binaryMark, "header", "kvs", strings.Repeat("long ", 250)},
	)
	var b strings.Builder
	for range random.IntN(7) {
		if random.IntN(40) == 0 {
			b.WriteByte(byte(random.Uint32()))
		} else {
			b.WriteString(pieces[random.IntN(len(pieces))])
		}
	}
	return b.String()
}

func TestAnyBytesSurviveAFile(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for range 1500 {
		contents := map[string]string{}
		for range random.IntN(6) {
			contents[randomBytes(random)] = randomBytes(random)
		}
		delete(contents, "")
		for _, asJSON := range []bool{false, true} {
			text := write(t, contents, asJSON)
			require.False(t, strings.ContainsFunc(text, isInvisible), text)
			require.Equal(t, contents, read(t, text), text)
			require.Equal(t, contents, read(t, "\ufeff"+strings.ReplaceAll(text, "\n", "\r\n")), text)
		}
	}
}

func TestAFileIsReadable(t *testing.T) {
	contents := map[string]string{
		"/binary": "\x00\xff", "/empty": "", "/json": `{"a": 1}`, "/lines": "one\n  two\n", "/no": "no",
		"/port": "8080", "/text": "café au lait", "/\xff": "!!binary AA==",
		"/😀": "🎉 one\n𠮷 two\n",
	}
	require.Equal(t, `# Start of export. Import refuses this file if its end is missing.
/binary: !!binary AP8=
/empty: ''
/json: '{"a": 1}'
/lines: |
  one
    two
/no: "no"
/port: "8080"
/text: café au lait
/😀: |
  🎉 one
  𠮷 two
!!binary L/8=: '!!binary AA=='
# End of export.
`, write(t, contents, false))
	delete(contents, "/😀")
	delete(contents, "/json")
	require.JSONEq(t, `{"/binary": "!!binary AP8=", "/empty": "", "/lines": "one\n  two\n", "/no": "no",
		"/port": "8080", "/text": "café au lait", "!!binary L/8=": "!!binary ISFiaW5hcnkgQUE9PQ=="}`,
		write(t, contents, true))
}

func TestAValueIsItsCharacters(t *testing.T) {
	for typed := range strings.FieldsSeq("no True 010 0x1F 1.10 1e3 1_000 .inf 12:30 2026-01-31 null ~ <<") {
		assert.Equal(t, map[string]string{typed: typed}, read(t, typed+": "+typed))
	}
	for typed := range strings.FieldsSeq("true null 1.10 1e3 12345678901234567890123") {
		assert.Equal(t, map[string]string{"k": typed}, read(t, `{"k": `+typed+`}`))
	}
}

func TestTheFormsOfAFile(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("a: 1\r\nb:\r\n")
	require.NoError(t, err)
	for _, text := range []string{
		utf16,
		"# comment\r\n%YAML 1.2\n---\na: 1\nb:\n",
		"%YAML 1.1\n---\na: 1\nb:\n",
		"# comment\n---\nb: '' # comment\n\na: !!str 1\n---\n",
		"{a: !!binary 'M Q==', b: }",
		`{"header":{"cluster_id":14841639068965178418,"revision":3},` +
			`"kvs":[{"key":"YQ==","version":1,"value":"MQ=="},{"key":"Yg==","version":1}],"count":2}`,
		`{"count":2,"header":{"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg=="}]}`,
		"[\n\t" + `{"key": "b", "flags": 0, "value": ""}, {"key": "a", "flags": 7, "value": "MQ=="}]`,
	} {
		assert.Equal(t, map[string]string{"a": "1", "b": ""}, read(t, text), text)
	}
	for _, text := range []string{"{}", "[]\n", `{"header":{"revision":3}}`} {
		assert.Empty(t, read(t, text), text)
	}
	assert.Equal(t, map[string]string{"a": "1", "b": "1"}, read(t, "a: &one 1\nb: *one"))
}

func TestABadFileIsRefusedWithItsLine(t *testing.T) {
	const header = `{"header":{"revision":3},` + "\n"
	for text, want := range map[string]string{
		"":                                     "the file is empty",
		"\ufeff# comment\n---\n":               "the file is empty",
		"/a: 1\n/b: 2\n'/a': 1":                `line 3: the key "/a" is repeated from line 1`,
		"/a: 1\n!!binary L2E=: 1":              `line 2: the key "/a" is repeated from line 1`,
		"/a: 1\n/b:\n  c: 2":                   "line 2: the value is nested; pass --flatten",
		"/a: 1\n/b: [1, 2]":                    "line 2: the value is a list",
		"/a: 1\nb: 2":                          `line 2: the key "b" is outside the prefix "/"`,
		"/a: 1\n'': 2":                         "line 2: the key is empty",
		"/a: 1\n/b: c: d\n":                    "line 2: invalid YAML",
		"/a: 1\n/b: 'open\n/c: 3\n":            "line 2: invalid YAML",
		"/a: 1\n/b=2\n/c: 3\n":                 "line 2: invalid YAML",
		"/a: 1\n/b: 2\n- /c\n":                 "line 3: invalid YAML",
		"/a: 1\n/b: *secret\n":                 "line 2: invalid YAML",
		"/a: 1\n/b: caf\xe9 au lait\n":         "line 2: invalid trailing UTF-8",
		"/a: 1\n/b: !important\n":              "line 2: YAML would drop",
		"/a: 1\n/b: &secret\n":                 "line 2: YAML would drop",
		"/a: 1\n/b: ! test -f x\n":             "line 2: YAML would drop",
		"/a: 1\n/b: &one two\n":                "line 2: YAML would drop",
		"[\n" + `{"key":"/a","value":"true"}]`: `line 2: the entry has no "flags"`,
		header + `"/a":"1"}`:                   "line 1: the value is nested",
		"/a: 1\n/b: #fff\n/c: 3":               "line 2: the value is only a comment",
		"/a: 1\n/b: !!binary '%'":              "line 2: illegal base64",
		"/a: 1\n---\n/b: 2":                    "line 3: a second YAML document",
		"/a\n1\n":                              "line 1: expected a mapping",
		"{\"/a\": 1,\n\"/a\": 1}":              `line 2: the key "/a" is repeated from line 1`,
		"{\"/a\": 1,\n\"/b\": {}}":             "line 2: the value is nested",
		"{\"/a\": 1,\n\"header\": {}}":         "line 2: the value is nested",
		"{\"/a\": 1,\n\"/b\" 2}":               "line 2: invalid JSON",
		"{\"/a\": 1,\n\"/b\": 2":               "line 2: invalid JSON",
		"{\"/a\": 1}\n{\"/b\": 2}":             "line 2: a second JSON value",
		header + `"more":true}`:                "line 2: etcdctl has left out keys",
		header + `"count":5}`:                  "line 2: etcdctl has left out keys",
		header + `"kvs":[{"key":"L2E="}]}`:     "line 2: no key has a value",
		"[\n" + `{"key":"L2E=","version":1}]`:  `line 2: "/0/version" is not as in`,
		"[\n" + `{"key":"/a","value":"text!"}`: `line 2: "/0/value" is not as in`,
	} {
		_, err := Read(strings.NewReader(text), Options{Prefix: "/"})
		assert.ErrorContains(t, err, want, text)
	}
}

func TestAnIncompleteFileIsRefused(t *testing.T) {
	contents := map[string]string{"/a": "plain", "/b": "two\n# End of export.\n", "/c": "\x00"}
	for _, asJSON := range []bool{false, true} {
		text := strings.TrimSpace(write(t, contents, asJSON))
		for size := range len(text) {
			_, err := Read(strings.NewReader(text[:size]), Options{})
			require.Error(t, err, text[:size])
		}
		_, err := Read(iotest.OneByteReader(strings.NewReader(text)), Options{})
		require.NoError(t, err)
	}
	whole, other := write(t, contents, false), write(t, map[string]string{"/d": "1", "/e": "2"}, false)
	require.Len(t, read(t, whole+other+"/appended: 3\n"), 6)
	cut, _, _ := strings.Cut(other, "/e")
	for _, text := range []string{whole + cut, cut + whole} {
		_, err := Read(strings.NewReader(text), Options{})
		require.ErrorContains(t, err, "the file is incomplete")
	}
	_, err := Read(io.MultiReader(strings.NewReader("/a: 1\n"), iotest.ErrReader(io.ErrClosedPipe)), Options{})
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

func TestAStreamEndsAtTheLimit(t *testing.T) {
	_, err := io.ReadAll(&input{reader: strings.NewReader("1"), size: BytesMax - 1})
	require.NoError(t, err)
	_, err = io.ReadAll(&input{reader: strings.NewReader("12"), size: BytesMax - 1})
	require.ErrorIs(t, err, ErrTooLarge)

	// Small keys need the most memory, so the parser must not get many before the stream is refused.
	keys := strings.Repeat("k: v\n", 1<<20)
	large := &input{reader: strings.NewReader(keys), size: BytesMax - 4<<20, unsized: true}
	defer large.close()
	parsed, err := io.ReadAll(large)
	require.ErrorIs(t, err, ErrTooLarge)
	require.Less(t, len(parsed), 3<<20)
	for _, dir := range []string{t.TempDir(), filepath.Join(t.TempDir(), "absent")} {
		fitting := &input{reader: strings.NewReader(keys), unsized: true, tempDir: dir}
		parsed, err = io.ReadAll(fitting)
		fitting.close()
		require.NoError(t, err)
		require.Len(t, parsed, len(keys))
	}
}

func TestANestedFileIsFlattened(t *testing.T) {
	options := Options{Flatten: true, AddPrefix: "/app/"}
	want := map[string]string{"/app/db/host": "h", "/app/db/pool/size": "1.10", "/app/header/on": "null"}
	for _, text := range []string{
		"db:\n  host: h # comment\n  pool: {size: 1.10}\nheader/: # comment\n  on: null\nnone: {}\n",
		`{"db": {"host": "h", "pool": {"size": 1.10}}, "header": {"on": null}, "none": {}}`,
	} {
		assert.Equal(t, want, readWith(t, text, options), text)
	}
	assert.Equal(t, map[string]string{"a/x": "1", "a/y": "2", "b/x": "1", "b/y": "3", "c/x": "1", "c/y": "3"},
		readWith(t, "a: &a {x: 1, y: 2}\nb: &b {<<: *a, y: 3}\nc: {<<: [*b, *a]}", Options{Flatten: true}))

	bomb := "l0: &l0 {}\n"
	for i := range 40 {
		bomb += fmt.Sprintf("l%d: &l%[1]d {a: *l%d, b: *l%[2]d}\n", i+1, i)
	}
	for text, want := range map[string]string{
		"a:\n  b: [1]":                     "line 2: the value is a list",
		"{\"a\": {\n\"b\": [1]}}":          "line 2: the value is a list",
		`[{"key": "a", "flags": 0}]`:       "line 1: the file is a list",
		"a:\n  b: 1\na/b: 2":               `line 3: the key "/app/a/b" is repeated from line 2`,
		"{\"a\": {\"b\": 1},\n\"a/b\": 2}": `line 2: the key "/app/a/b" is repeated from line 1`,
		"a: !include\n  b: 1":              "line 1: the mapping has the tag",
		"a: &a\n  b: *a":                   "line 2: ",
		strings.Repeat(`{"a":`, 200):       "levels deep",
		"/staging/a: 1\n/staging/b: 2":     `line 1: the key would become "/app//staging/a"`,
		bomb:                               "alias",
	} {
		_, err := Read(strings.NewReader(text), options)
		require.ErrorContains(t, err, want, text)
	}
	_, err := Read(strings.NewReader("db: 1"), Options{AddPrefix: "/app"})
	assert.ErrorContains(t, err, `line 1: the key would become "/appdb"`)
}

func TestAFileThatMayLackKeysDeletesNothing(t *testing.T) {
	const filtered = `{"header":{"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="}],"count":2}`
	assert.Equal(t, map[string]string{"a": "1"}, read(t, filtered))
	for text, want := range map[string]string{
		filtered: "etcdctl has left out keys", `{"header":{"revision":3}}`: "has no keys", "[]": "has no keys",
	} {
		_, err := Read(strings.NewReader(text), Options{Complete: true})
		require.ErrorContains(t, err, want, text)
	}
	for _, text := range []string{"a: {}", `{"a": {}}`} {
		_, err := Read(strings.NewReader(text), Options{Complete: true, Flatten: true})
		require.ErrorIs(t, err, errNoKeys, text)
	}
	assert.Empty(t, readWith(t, "{}", Options{Complete: true}))
}

func TestAFileRemembersWhichKeysWereLocks(t *testing.T) {
	texts := []string{`[{"key": "a", "flags": 3304740253564472344, "value": ""},
		{"key": "b", "flags": 1, "value": ""}, {"key": "c", "flags": 16210313421097356768, "value": ""}]`}
	for _, asJSON := range []bool{false, true} {
		var text strings.Builder
		w := NewWriter(&text, asJSON)
		for _, key := range []string{"a", "b", "c"} {
			require.NoError(t, w.Add([]byte(key), []byte("two\n"+leaseMark+"\n"), key != "b"))
		}
		require.NoError(t, w.Finish())
		texts = append(texts, text.String())
	}
	for _, text := range texts {
		file, err := Read(strings.NewReader(text), Options{AddPrefix: "/"})
		require.NoError(t, err, text)
		leased := map[string]bool{}
		for kv := range file.Keys() {
			leased[string(kv.GetKey())] = kv.GetLease() != 0
		}
		assert.Equal(t, map[string]bool{"/a": true, "/b": false, "/c": true}, leased, text)
	}
}

// Each of these files is valid YAML or JSON, but does not mean what its author has intended.
func TestADoubtfulFileIsRefused(t *testing.T) {
	for _, c := range [][2]string{
		{"{\n  // primary\n  \"host\": \"db\"\n}", "line 2: invalid JSON"},
		{`{ /* primary */ "host": "db" }`, "line 1: invalid JSON"},
		{`/* primary */ {"host": "db"}`, "line 1: invalid JSON"},
		{"db: ''\n\u00a0\u00a0host: b\n", "line 2: the key starts with U+00A0"},
		{"a: 1\n\ufeffb: 2\n", "line 2: the key starts with U+FEFF"},
		{"db:\n  a: 1\ndb:\n  b: 2\n", `line 3: the section "db" is repeated from line 1`},
		{"{\"db\": {\"a\": 1},\n\"db\": {\"b\": 2}}", `line 2: the section "db" is repeated from line 1`},
		{"a: {x:1,y:2}", `line 1: "x:1" has no value`},
		{"{x:1}", `line 1: "x:1" has no value`},
		{"a: {placeholder}", `line 1: "placeholder" has no value`},
		{"a: 1\ndb:\n#  host: b\n", `line 2: "db" has no value`},
	} {
		_, err := Read(strings.NewReader(c[0]), Options{Flatten: true, Complete: true})
		assert.ErrorContains(t, err, c[1], c[0])
	}
}
