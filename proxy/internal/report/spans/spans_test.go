package spans

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/methods"
)

func TestKeysAreCutAndEscaped(t *testing.T) {
	long := strings.Repeat("k", keyBytesMax-1)
	for _, c := range []struct {
		shown     Keys
		key, want string
	}{
		{FullKeys, "/größe 1", "/größe 1"},
		{FullKeys, "a\x00\n\xff\u202e", `a\x00\x0a\xff\xe2\x80\xae`},
		{FullKeys, long + "ö", long + `\xc3...`},
		{KeyPrefixes, "/registry/secrets/team/name", "/registry/secrets/"},
		{KeyPrefixes, "user:alice", "user:"},
		{KeyPrefixes, "alice", ""},
		{NoKeys, "/a/b", ""},
	} {
		got := ""
		for _, a := range c.shown.attribute(keyName, []byte(c.key)) {
			got = a.Value.AsString()
		}
		require.Equal(t, c.want, got)
	}
}

func FuzzAttributesAreValidText(f *testing.F) {
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("\xff"), Lease: 1}}}
	txn, err := proto.Marshal(&pb.TxnRequest{Success: []*pb.RequestOp{put}, Failure: []*pb.RequestOp{{}}})
	require.NoError(f, err)
	for size := range len(txn) + 1 {
		f.Add(txn[:size])
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		for m := range methods.All() {
			for _, a := range append(FullKeys.Request(m.ID, message), Response(m.ID, message, 0, 0)...) {
				require.True(t, utf8.ValidString(a.Value.AsString()), a.Key)
			}
		}
	})
}
