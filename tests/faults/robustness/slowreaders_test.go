package robustness

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/history"
)

// The slow readers' data is slowKeys values. A list returns them slowCopies times, which is over 1 MiB.
const slowKeys, slowValueBytes, slowCopies = 4, 80 << 10, 5

// slowConn reads 1 KiB after each pause, once its handshake is over.
type slowConn struct {
	net.Conn
	pause time.Duration
	done  <-chan struct{}
	bytes int
	// slowed is called when the connection begins to pause.
	slowed func()
}

func (c *slowConn) Read(buffer []byte) (int, error) {
	if c.bytes > 16<<10 {
		c.slowed()
		select {
		case <-time.After(c.pause):
		case <-c.done:
			return 0, net.ErrClosed
		}
	}
	n, err := c.Conn.Read(buffer[:min(len(buffer), 1<<10)])
	c.bytes += n
	return n, err
}

// largeCall is a call with a large response. path is empty if the JSON API lacks it.
type largeCall struct {
	method, path string
	request      proto.Message
}

func largeCalls(since int64) []largeCall {
	all := &pb.RangeRequest{Key: []byte("slow/"), RangeEnd: []byte("slow0")}
	lists := slices.Repeat([]*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}}, slowCopies)
	watch := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, StartRevision: since},
	}}
	return []largeCall{
		{pb.KV_Range_FullMethodName, "/v3/kv/range", all},
		{pb.KV_Txn_FullMethodName, "/v3/kv/txn", &pb.TxnRequest{Success: lists}},
		{pb.KV_RangeStream_FullMethodName, "", all},
		{pb.Watch_Watch_FullMethodName, "/v3/watch", watch},
		{pb.Maintenance_Snapshot_FullMethodName, "/v3/maintenance/snapshot", &pb.SnapshotRequest{}},
	}
}

// largeReader makes calls, each on a connection of its own, and reads up to bytesMax of each.
type largeReader struct {
	url, address, token string
	tls                 *tls.Config
	dial                func(ctx context.Context, network, address string) (net.Conn, error)
	bytesMax            int64
}

// each calls visit with a function for each call over each protocol.
func (r largeReader) each(calls []largeCall, visit func(name string, read func(context.Context) error)) {
	for _, call := range calls {
		visit("gRPC "+call.method, func(ctx context.Context) error { return r.overGRPC(ctx, call) })
		if call.path != "" {
			visit("HTTP "+call.path, func(ctx context.Context) error { return r.overHTTP(ctx, call) })
			visit("WebSocket "+call.path, func(ctx context.Context) error { return r.overWebSocket(ctx, call) })
		}
	}
}

func (r largeReader) overGRPC(ctx context.Context, call largeCall) error {
	security := insecure.NewCredentials()
	if strings.HasPrefix(r.url, "https") {
		security = credentials.NewTLS(r.tls)
	}
	connect := func(ctx context.Context, address string) (net.Conn, error) { return r.dial(ctx, "tcp", address) }
	conn, err := grpc.NewClient(dial.Target(r.address),
		grpc.WithTransportCredentials(security), grpc.WithContextDialer(connect))
	if err != nil {
		return err
	}
	defer conn.Close()
	if r.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, r.token)
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, call.method)
	if err == nil {
		err = stream.SendMsg(call.request)
	}
	for left := r.bytesMax; err == nil && left > 0; {
		var response emptypb.Empty // keeps all fields as unknown ones
		err = stream.RecvMsg(&response)
		left -= int64(proto.Size(&response))
	}
	return err
}

func (r largeReader) header() http.Header {
	if r.token == "" {
		return http.Header{}
	}
	return http.Header{"Authorization": {r.token}}
}

func (r largeReader) overHTTP(ctx context.Context, call largeCall) error {
	body := strings.NewReader(protojson.Format(call.request))
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url+call.path, body)
	if err != nil {
		return err
	}
	request.Header = r.header()
	web := &http.Transport{TLSClientConfig: r.tls, DialContext: r.dial, DisableKeepAlives: true}
	response, err := web.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = io.CopyN(io.Discard, response.Body, r.bytesMax)
	return err
}

func (r largeReader) overWebSocket(ctx context.Context, call largeCall) error {
	dialer := websocket.Dialer{NetDialContext: r.dial, TLSClientConfig: r.tls}
	conn, response, err := dialer.DialContext(ctx, "ws"+strings.TrimPrefix(r.url, "http")+call.path, r.header())
	if err != nil {
		return err
	}
	defer response.Body.Close()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	err = conn.WriteMessage(websocket.TextMessage, []byte(protojson.Format(call.request)))
	for left := r.bytesMax; err == nil && left > 0; {
		var message []byte
		_, message, err = conn.ReadMessage()
		left -= int64(len(message))
	}
	return err
}

// readSlowly starts a slow or a frozen reader of each kind at one endpoint. The monitor checks the small calls
// of other clients meanwhile, and this function their large ones.
func readSlowly(t *testing.T, x *trial, args []string) {
	x.KeepsHistory.Store(true)
	defer x.KeepsHistory.Store(false)
	calls := largeCalls(x.writeSlowKeys(t, history.Put))
	url := pick(x.rng, x.Endpoints())
	prompt := largeReader{
		url: url, address: framework.HostPort(t, url), tls: x.TLSConfig(t, ""), dial: host.Current().Dial,
		bytesMax: slowKeys * slowValueBytes,
	}
	if x.authEnabled {
		calls = calls[:len(calls)-1] // a snapshot needs root, which may have no password
		conn := x.Conn(t, url)
		user := &pb.AuthenticateRequest{Name: worker().Name, Password: worker().Password}
		x.retry(t, func(ctx context.Context) error {
			login, err := pb.NewAuthClient(conn).Authenticate(ctx, user)
			prompt.token = login.GetToken()
			return err
		})
	}
	stop := x.startSlowReaders(t, prompt, calls, map[string]time.Duration{"steady": tick, "frozen": time.Hour}[args[0]])
	defer stop()
	x.hold()
	prompt.each(calls, func(name string, read func(context.Context) error) {
		ctx, cancel := x.withTimeout(t.Context(), 2*recent)
		defer cancel()
		if err := read(ctx); err != nil {
			x.violation(t, fmt.Sprintf("%s is not prompt beside slow readers: %v", name, err))
		}
	})
	x.writeSlowKeys(t, history.Delete)
}

// writeSlowKeys puts or deletes the slow readers' keys, and returns the first revision of that.
func (x *trial) writeSlowKeys(t *testing.T, kind history.ActionKind) (first int64) {
	t.Helper()
	client := x.dial(t, "slow-keys", x.front()...)
	for n := range slowKeys {
		x.eventually(t, impairedBound, func() error {
			action := history.Action{Kind: kind, Key: fmt.Sprint("slow/", n)}
			if kind == history.Put {
				action.Value = fmt.Sprint(x.Now(), incompressible(x.rng.Uint64(), slowValueBytes))
			}
			op := x.Do(t.Context(), client, history.Request{Then: []history.Action{action}})
			if op.Outcome != history.Done {
				return errors.New(op.Err)
			}
			first = cmp.Or(first, op.Response.Revision)
			return nil
		})
	}
	return first
}

// startSlowReaders returns once each call has begun to arrive at a client that pauses between its reads.
func (x *trial) startSlowReaders(t *testing.T, r largeReader, calls []largeCall, pause time.Duration) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	var unserved atomic.Int64
	connect := r.dial
	r.bytesMax = math.MaxInt64
	r.dial = func(dialing context.Context, network, address string) (net.Conn, error) {
		conn, err := connect(dialing, network, address)
		if err != nil {
			return nil, err
		}
		slow := &slowConn{Conn: conn, pause: pause, done: ctx.Done(), slowed: sync.OnceFunc(func() { unserved.Add(-1) })}
		return slow, conn.(interface{ SetReadBuffer(int) error }).SetReadBuffer(64 << 10)
	}
	r.each(calls, func(_ string, read func(context.Context) error) {
		unserved.Add(1)
		readers.Go(func() { _ = read(ctx) }) // it ends with an error when it is stopped
	})
	x.eventually(t, serviceBound, func() error {
		if n := unserved.Load(); n > 0 {
			return fmt.Errorf("VIOLATION %d slow readers get no response", n)
		}
		return nil
	})
	return func() {
		cancel()
		readers.Wait()
	}
}
