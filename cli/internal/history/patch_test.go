package history

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

func patchOf(t *testing.T, p patchWriter, then, now string) string {
	t.Helper()
	var out strings.Builder
	p.out = &out
	require.NoError(t, p.write(history.Difference{
		Then: &mvccpb.KeyValue{Key: []byte("k"), Value: []byte(then)}, Now: &mvccpb.KeyValue{Key: []byte("k"), Value: []byte(now)},
	}))
	return out.String()
}

// object returns a ConfigMap or Secret with one entry, as kube-apiserver stores it.
func object(kind, value string) string {
	field := func(number protowire.Number, data string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), data))
	}
	return "k8s\x00" + field(1, field(1, "v1")+field(2, kind)) + field(2, field(1, field(1, "name"))+field(2, field(1, "entry")+field(2, value)))
}

func TestEveryDifferenceIsVisible(t *testing.T) {
	for _, c := range []struct{ name, then, now, want string }{
		{"only the spacing of JSON", `{"a":1}`, `{"a": 1}`, "-{\"a\":1}\n+{\"a\": 1}\n"},
		{"a final newline", "a", "a\n", " a\n+\n"},
		{"a carriage return", "a\r", "a", "-a\\r\n+a\n"},
		{"an escape and its spelling", "\r", `\r`, "-00000000  0d "},
		{"binary data", "\x00\x1b", "\x00\xff", "+00000000  00 ff "},
		{"a Kubernetes object", object("ConfigMap", "old"), object("ConfigMap", "new"), "-  entry: old\n+  entry: new\n"},
		{"an encrypted object", "k8s:enc:aescbc:v1:key1:\x01", "k8s:enc:aescbc:v1:key1:\x02", "+Encrypted by Kubernetes with aescbc v1, key key1"},
	} {
		assert.Contains(t, patchOf(t, patchWriter{}, c.then, c.now), c.want, c.name)
	}
}

func TestSecretsAreHiddenUnlessAskedFor(t *testing.T) {
	for _, secret := range []string{object("Secret", "hunter2"), `{"apiVersion":"v1","kind":"Secret","data":{"a":"hunter2"}}`} {
		for _, patch := range []string{patchOf(t, patchWriter{}, secret, ""), patchOf(t, patchWriter{}, "", secret)} {
			assert.Contains(t, patch, "--show-secrets")
			assert.NotContains(t, patch, "hunter2")
		}
		assert.Contains(t, patchOf(t, patchWriter{showSecrets: true}, secret, ""), "hunter2")
		deleted := history.Difference{Then: &mvccpb.KeyValue{Value: []byte(secret)}}
		assert.Nil(t, (&diffCommand{}).forJSON(deleted).Then.Value)
		assert.Equal(t, secret, string((&diffCommand{showSecrets: true}).forJSON(deleted).Then.Value))
	}
}

func TestColours(t *testing.T) {
	assert.Contains(t, patchOf(t, patchWriter{colour: true}, "a", "b"), "\x1b[36m@@ -1 +1 @@\x1b[0m\n\x1b[31m-a\x1b[0m\n\x1b[32m+b\x1b[0m\n")
}

func TestDeepJSONIsNotIndented(t *testing.T) {
	deep := strings.Repeat("[", 9000) + strings.Repeat("]", 9000)
	assert.Len(t, decoded([]byte(deep)), len(deep))
}
