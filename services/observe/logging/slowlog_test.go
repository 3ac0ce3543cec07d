package logging_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestLinesHaveKeysButNoValues(t *testing.T) {
	put := &pb.PutRequest{Key: []byte("k\n"), Value: []byte("secret")}
	nested := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	for _, c := range []struct {
		method  consensusv1.Method
		request proto.Message
		want    string
	}{
		{consensusv1.Method_METHOD_PUT, put, `request_bytes=12 key="k\n" client=c`},
		{consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Limit: 5}, `key=a range_end=b client=c`},
		{consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte(strings.Repeat("k", 999))}, "key=" + strings.Repeat("k", 256) + " client=c"},
		{consensusv1.Method_METHOD_TXN, &pb.TxnRequest{Failure: []*pb.RequestOp{{}, {Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}}}}, `key="k\n" client=c`},
		{consensusv1.Method_METHOD_AUTHENTICATE, &pb.AuthenticateRequest{Name: "u", Password: "secret"}, `request_bytes=11 client=c`},
	} {
		var out strings.Builder
		request, err := proto.Marshal(c.request)
		require.NoError(t, err)
		logging.NewSlowLog(slog.New(slog.NewTextHandler(&out, nil)), "slow", time.Second).Write(
			t.Context(), time.Minute, "M", c.method, request, "client", "c",
		)
		require.Contains(t, out.String(), "method=M took=1m0s expected_duration=1s expected-duration=1s")
		require.Contains(t, out.String(), c.want+"\n")
		require.NotContains(t, out.String(), "secret")
	}
}

func TestLinesAreLimited(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var out strings.Builder
		log := logging.NewSlowLog(slog.New(slog.NewTextHandler(&out, nil)), "slow", 0)
		for range 1000 {
			log.Write(t.Context(), 1, "M", 0, nil)
		}
		require.Equal(t, 100, strings.Count(out.String(), "\n"))
		time.Sleep(time.Second)
		log.Write(t.Context(), 1, "M", 0, nil)
		require.Contains(t, out.String(), "skipped_before=900\n")
	})
}
