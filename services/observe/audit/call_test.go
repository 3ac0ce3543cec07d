package audit

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

var timeField = regexp.MustCompile(`"time":"[^"]+",`)

// logged returns the line for one call, without its time.
func logged(t *testing.T, name string, request, response proto.Message, failure error) string {
	t.Helper()
	var out bytes.Buffer
	l, err := (&Config{Path: "stdout"}).Open(&out, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	require.NoError(t, err)
	c := Call{Err: failure}
	for m := range api.Methods() {
		if m.Name == name {
			c.Method = m
		}
	}
	c.Request, err = proto.Marshal(request)
	require.NoError(t, err)
	c.Response, err = proto.Marshal(response)
	require.NoError(t, err)
	l.Call(c)
	require.NoError(t, l.Close())
	return strings.TrimSpace(timeField.ReplaceAllString(out.String(), ""))
}

func put(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("secret")}}}
}

func TestLines(t *testing.T) {
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("r")}}}
	inner := &pb.TxnRequest{Success: []*pb.RequestOp{put("b")}, Failure: []*pb.RequestOp{put("c")}}
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("if"), TargetUnion: &pb.Compare_Value{Value: []byte("secret")}}},
		Success: []*pb.RequestOp{put("a"), {Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}, Failure: []*pb.RequestOp{get},
	}
	innerFailed := &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{{}, {Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: &pb.TxnResponse{}}}}}
	for _, c := range []struct {
		method            string
		request, response proto.Message
		err               error
		want              string
	}{
		{"Put", &pb.PutRequest{Key: []byte("a\n\"b"), Value: []byte("secret"), Lease: 255}, nil, nil, `"keys":[{"op":"put","key":"a\n\"b","lease":"ff"}],"outcome":"ok"`},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: []byte{0xff}, RangeEnd: []byte("z")}, &pb.DeleteRangeResponse{Deleted: 1}, nil, `"keys":[{"op":"delete","key_hex":"ff","range_end":"z"}],"outcome":"ok"`},
		{"Put", put("a").GetRequestPut(), nil, rpctypes.ErrGRPCTimeout, `"keys":[{"op":"put","key":"a"}],"outcome":"unknown","error":"etcdserver: request timed out"`},
		{"Range", get.GetRequestRange(), nil, nil, ""},
		{"Range", get.GetRequestRange(), nil, rpctypes.ErrGRPCCompacted, ""},
		{"Range", get.GetRequestRange(), nil, rpctypes.ErrGRPCUserEmpty, `"keys":[{"op":"get","key":"r"}],"outcome":"refused","error":"etcdserver: user name is empty"`},
		{"Txn", txn, innerFailed, nil, `"keys":[{"op":"put","key":"a"},{"op":"put","key":"c"}],"outcome":"ok"`},
		{"Txn", txn, &pb.TxnResponse{}, nil, ""},
		{
			"Txn", txn, nil, rpctypes.ErrGRPCPermissionDenied,
			`"keys":[{"op":"get","key":"if"},{"op":"put","key":"a"},{"op":"put","key":"b"},{"op":"put","key":"c"},{"op":"get","key":"r"}],` +
				`"outcome":"refused","error":"etcdserver: permission denied"`,
		},
		{"LeaseGrant", &pb.LeaseGrantRequest{TTL: 1}, &pb.LeaseGrantResponse{ID: 16, TTL: 2}, nil, `"details":{"ID":"10","TTL":2},"outcome":"ok"`},
		{"Authenticate", &pb.AuthenticateRequest{Name: "u", Password: "secret"}, &pb.AuthenticateResponse{Token: "secret"}, nil, `"details":{"name":"u"},"outcome":"ok"`},
		{"UserAdd", &pb.AuthUserAddRequest{Name: "u", Password: "secret", HashedPassword: "secret"}, nil, nil, `"details":{"name":"u"},"outcome":"ok"`},
		{
			"RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("k")}}, nil, nil,
			`"keys":[{"op":"grant WRITE","key":"k"}],"details":{"name":"r"},"outcome":"ok"`,
		},
		{"MemberUpdate", &pb.MemberUpdateRequest{ID: 10, PeerURLs: []string{"http://a:1"}}, nil, nil, `"details":{"ID":"a","peerURLs":"http://a:1"},"outcome":"ok"`},
		{"Alarm", &pb.AlarmRequest{}, nil, nil, ""},
		{"Alarm", &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE}, nil, nil, `"details":{"action":"DEACTIVATE","alarm":"NOSPACE"},"outcome":"ok"`},
		{"Snapshot", &pb.SnapshotRequest{}, nil, nil, `"outcome":"ok"`},
		{"DeleteRange", &pb.DeleteRangeRequest{Key: []byte("missing")}, &pb.DeleteRangeResponse{}, nil, ""},
		{
			"Txn", &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{}}}}},
			&pb.TxnResponse{Responses: []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{}}}}}, nil, "",
		},
		{
			"Import", &migrationv1.ImportRequest{Claim: &migrationv1.Claim{Token: 7}, Step: &migrationv1.ImportRequest_Finish{Finish: &migrationv1.Finish{Revision: 9}}}, nil, nil,
			`"details":{"purpose":"PURPOSE_UNSPECIFIED","revision":9,"step":"finish"},"outcome":"ok"`,
		},
		{"Import", &migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Part{Part: &migrationv1.Part{Data: []byte("secret")}}}, nil, nil, ""},
		{"ImportStatus", nil, nil, nil, ""},
		{"Changes", nil, nil, nil, ""},
		{"Changes", nil, nil, rpctypes.ErrGRPCPermissionDenied, `"outcome":"refused","error":"etcdserver: permission denied"`},
		{"Status", &pb.StatusRequest{}, nil, nil, ""},
		{"AuthStatus", &pb.AuthStatusRequest{}, nil, nil, ""},
	} {
		if c.want != "" {
			c.want = `{"method":"` + c.method + `",` + c.want + "}"
		}
		require.Equal(t, c.want, logged(t, c.method, c.request, c.response, c.err))
	}
}

func TestLineFitsIntoTheSmallestFile(t *testing.T) {
	txn := &pb.TxnRequest{}
	for range 128 {
		txn.Failure = append(txn.Failure, put(strings.Repeat("\x01", 10_000))) // JSON needs six bytes for each
	}
	text := logged(t, "Txn", txn, &pb.TxnResponse{}, nil)
	var got line
	require.NoError(t, json.Unmarshal([]byte(text), &got))
	require.True(t, got.Truncated)
	require.Less(t, len(text)+writeBytesMax, 1<<20)

	require.Less(t, len(logged(t, "Txn", txn, nil, rpctypes.ErrGRPCUserEmpty)), 5000, "an anonymous caller's line")
	require.Less(t, len(logged(t, "Authenticate", &pb.AuthenticateRequest{Name: strings.Repeat("n", 10_000)}, nil, rpctypes.ErrGRPCAuthFailed)), 1000)
}

func TestUnprintableCharactersAreEscaped(t *testing.T) {
	line := logged(t, "Put", &pb.PutRequest{Key: []byte("\u009b\u202e")}, &pb.PutResponse{}, nil)
	require.Contains(t, line, `"key":"\u009b\u202e"`)
}
