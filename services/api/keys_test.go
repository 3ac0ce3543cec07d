package api_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

func TestPrefix(t *testing.T) {
	for key, want := range map[string]string{
		"/registry/pods/default/web": "/registry/pods/",
		"/registry/health":           "/registry/",
		"user:17:name":               "user:17:",
		"/flat":                      "/flat",
		"":                           "",
		strings.Repeat("k", 200):     strings.Repeat("k", 128),
	} {
		require.Equal(t, want, api.KeyPrefix(key, 2))
	}
	require.Equal(t, []byte("/a/"), api.KeyPrefix([]byte("/a/b/c"), 1))
}

func TestMainRange(t *testing.T) {
	k, e := []byte("k"), []byte("e")
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: k, Value: []byte("v")}}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: []*pb.RequestOp{put}}}}
	for _, c := range []struct {
		method   consensusv1.Method
		request  proto.Message
		key, end []byte
	}{
		{consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: k, RangeEnd: e, Limit: 3}, k, e},
		{consensusv1.Method_METHOD_PUT, put.GetRequestPut(), k, nil},
		{
			consensusv1.Method_METHOD_TXN,
			&pb.TxnRequest{Compare: []*pb.Compare{{Target: pb.Compare_MOD, Key: k, RangeEnd: e}}}, k, e,
		},
		{consensusv1.Method_METHOD_TXN, &pb.TxnRequest{Success: []*pb.RequestOp{nested}}, k, nil},
		{consensusv1.Method_METHOD_TXN, &pb.TxnRequest{}, nil, nil},
		{consensusv1.Method_METHOD_AUTHENTICATE, &pb.AuthenticateRequest{Name: "n", Password: "p"}, nil, nil},
	} {
		data, err := proto.Marshal(c.request)
		require.NoError(t, err)
		key, end := api.MainRange(c.method, data, nil)
		require.Equal(t, [][]byte{c.key, c.end}, [][]byte{key, end}, "%v", c.request)
		for cut := range data {
			key, _ := api.MainRange(c.method, data[:cut], nil)
			require.Contains(t, [][]byte{nil, k}, key, "a truncated request")
		}
	}
}

func TestATransactionCountsUnderWhatItWroteOrRead(t *testing.T) {
	type ops = []*pb.RequestOp
	get := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key)}}}
	}
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
	}
	txn := func(success, failure ops) *pb.TxnRequest {
		return &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("lock")}}, Success: success, Failure: failure}
	}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn(ops{put("then")}, ops{put("else")})}}
	succeeded, failed := &pb.TxnResponse{Succeeded: true}, &pb.TxnResponse{}
	nestedFailed := &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{
		{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: failed}},
	}}
	for i, c := range []struct {
		request  *pb.TxnRequest
		response *pb.TxnResponse
		want     string
	}{
		{txn(ops{get("read"), put("first"), put("second")}, nil), succeeded, "first"},
		{txn(ops{get("first"), get("second")}, ops{put("else")}), succeeded, "first"},
		{txn(ops{put("then")}, ops{get("else")}), failed, "else"},
		{txn(ops{put("then")}, nil), failed, "lock"},
		{txn(ops{put("then")}, ops{put("else")}), nil, "then"},
		{txn(ops{nested}, nil), nestedFailed, "else"},
	} {
		request, err := proto.Marshal(c.request)
		require.NoError(t, err)
		response, err := proto.Marshal(c.response)
		require.NoError(t, err)
		key, _ := api.MainRange(consensusv1.Method_METHOD_TXN, request, response)
		require.Equal(t, c.want, string(key), "case %d", i)
	}
}
