package kubernetes

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
)

// sub encodes a length-delimited field, and num an integer.
func sub(number protowire.Number, parts ...string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
}

func num(number protowire.Number, value int64) string {
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), uint64(value)))
}

func envelope(kind string, parts ...string) []byte {
	return []byte(protobufMagic + sub(1, sub(1, "v1"), sub(2, kind)) + sub(2, parts...) + sub(3) + sub(4))
}

func pod() []byte {
	return envelope("Pod",
		sub(1, sub(1, "web"), sub(2), sub(3, "shop"), sub(8, num(1, 1e9), num(2, 0)),
			sub(11, sub(1, "app"), sub(2, "hi")), sub(11, sub(1, "empty"), sub(2)), sub(12, sub(1, "a\nb"), sub(2, "one\ntwo\u202e\n"))),
		sub(2, sub(2, sub(1, "hi"), sub(8, sub(1, sub(1, "cpu"), sub(2, sub(1, "500m"))))), num(11, 1), num(25, -5),
			sub(99, sub(1, "guessed"), sub(2, "\xff\x00"))))
}

func TestTree(t *testing.T) {
	t.Parallel()
	text, cut := Parse(pod()).Tree(1000)
	require.False(t, cut)
	require.Equal(t, `apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  creationTimestamp: 2001-09-09T01:46:40Z
  labels:
    app: hi
    empty: ""
  annotations:
    "a\nb": |
      one
      "two\u202e"
spec:
  containers:
    name: hi
    resources:
      limits:
        cpu: 500m
  hostNetwork: true
  priority: -5
  99:
    1: guessed
    2: 0xff00`, text)
	start, cut := Parse(pod()).Tree(40)
	require.True(t, cut)
	require.Equal(t, text[:40], start)
}

func TestParse(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]*Object{
		string(pod()): {APIVersion: "v1", Kind: "Pod", Namespace: "shop", Name: "web"},
		`{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a\u001b"}}`: {APIVersion: "v1", Kind: "Secret", Name: `"a\x1b"`},
		string(envelope("Secret", sub(2, "cut short"))[:22]):                {APIVersion: "v1", Kind: "Secret"},
		"k8s:enc:kms:v2:vault:\x00:\x01":                                    {Encryption: &Encryption{"kms v2", "vault"}},
	} {
		require.EqualExportedValues(t, want, Parse([]byte(value)))
	}
	for _, value := range []string{"", "text", protobufMagic, protobufMagic + "\xff", "k8s:enc:aescbc", `{"kind":"Pod"}`} {
		require.Nil(t, Parse([]byte(value)), "%q", value)
	}
}

func deep(levels int) []byte {
	message := num(1, 1)
	for range levels {
		message = sub(2, message)
	}
	return envelope("Deep", message)
}

func TestDepthIsLimited(t *testing.T) {
	t.Parallel()
	text, _ := Parse(deep(1000)).Tree(1 << 20)
	require.Equal(t, 2+depthMax, strings.Count(text, "\n"))
}

func FuzzParse(f *testing.F) {
	for _, seed := range [][]byte{pod(), deep(2 * depthMax), []byte("k8s:enc:aescbc:v1:key1:x"), []byte(`{"apiVersion":"v1","kind":"Pod"}`)} {
		f.Add(seed, uint16(4000))
	}
	f.Fuzz(func(t *testing.T, value []byte, limit uint16) {
		// The second form passes the envelope's length checks whatever the value is.
		for _, o := range []*Object{Parse(value), Parse(envelope("Pod", string(value)))} {
			if o == nil {
				continue
			}
			text, _ := o.Tree(int(limit))
			require.LessOrEqual(t, len(text), int(limit))
			text = strings.ReplaceAll(text, "\n", "") + o.APIVersion + o.Kind + o.Namespace + o.Name
			if o.Encryption != nil {
				text += o.Encryption.Provider + o.Encryption.Name
			}
			require.True(t, utf8.ValidString(text))
			require.False(t, strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) && r != '\t' }), "%q", text)
		}
	})
}
