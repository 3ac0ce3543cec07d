package spans

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/protobuf/encoding/protowire"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// field is an integer or Boolean field of an encoded message that becomes an attribute. Messages are not
// decoded, which could take a hundred times their size, and only the listed fields are read, so that no
// value, password or token can reach a span.
type field struct {
	number  protowire.Number
	name    string
	boolean bool
}

// The attributes that several kinds of call have.
const (
	keyName  = stage.KeyAttribute
	rangeEnd = "holdfast.range_end"
	asked    = "holdfast.request.revision"
	previous = "holdfast.request.prev_kv"
	leaseID  = stage.LeaseIDAttribute
	leaseTTL = stage.LeaseTTLAttribute
)

var (
	rangeFields = []field{
		{3, "holdfast.request.limit", false},
		{4, asked, false},
		{7, "holdfast.request.serializable", true},
		{8, "holdfast.request.keys_only", true},
		{9, "holdfast.request.count_only", true},
	}
	requestFields = map[consensusv1.Method][]field{
		consensusv1.Method_METHOD_RANGE:              rangeFields,
		consensusv1.Method_METHOD_RANGE_STREAM:       rangeFields,
		consensusv1.Method_METHOD_PUT:                {{3, leaseID, false}, {4, previous, true}},
		consensusv1.Method_METHOD_DELETE_RANGE:       {{3, previous, true}},
		consensusv1.Method_METHOD_COMPACT:            {{1, asked, false}, {2, "holdfast.request.physical", true}},
		consensusv1.Method_METHOD_LEASE_GRANT:        {{1, leaseTTL, false}, {2, leaseID, false}},
		consensusv1.Method_METHOD_LEASE_REVOKE:       {{1, leaseID, false}},
		consensusv1.Method_METHOD_LEASE_TIME_TO_LIVE: {{1, leaseID, false}},
	}
	responseFields = map[consensusv1.Method][]field{
		consensusv1.Method_METHOD_RANGE:        {{4, "holdfast.response.count", false}},
		consensusv1.Method_METHOD_DELETE_RANGE: {{2, "holdfast.response.count", false}},
		consensusv1.Method_METHOD_TXN:          {{2, "holdfast.txn.succeeded", true}},
		consensusv1.Method_METHOD_LEASE_GRANT:  {{2, leaseID, false}, {3, leaseTTL, false}},
	}
)

// peek returns the attributes for fields of a message. It omits integers that are 0.
func peek(message []byte, fields ...field) (attrs []attribute.KeyValue) {
	for _, f := range fields {
		if value := int64(wire.PeekVarint(message, f.number)); f.boolean {
			attrs = append(attrs, attribute.Bool(f.name, value != 0))
		} else {
			attrs = append(attrs, number(f.name, value)...)
		}
	}
	return attrs
}

// number returns the attribute for an integer that is not 0. A lease is also given as etcdctl prints it.
func number(name string, value int64) []attribute.KeyValue {
	if value == 0 {
		return nil
	}
	if name == leaseID {
		return stage.LeaseAttributes(value)
	}
	return []attribute.KeyValue{attribute.Int64(name, value)}
}

func (k Keys) keyRange(key, end []byte) []attribute.KeyValue {
	return append(k.Attribute(keyName, key), k.Attribute(rangeEnd, end)...)
}

// Request returns the attributes of an encoded request, which may be malformed. response may be nil.
func (k Keys) Request(method consensusv1.Method, request, response []byte) []attribute.KeyValue {
	attrs := append(k.keyRange(api.MainRange(method, request, response)), peek(request, requestFields[method]...)...)
	if method == consensusv1.Method_METHOD_TXN {
		attrs = append(attrs, k.txn(request)...)
	}
	if api.MethodByID(method).Service != "etcdserverpb.Auth" { // the size would give the length of a password
		attrs = append(attrs, attribute.Int("holdfast.request.bytes", len(request)))
	}
	return attrs
}

// Response returns the attributes of an encoded response. response is nil if it was fetched in parts.
func Response(method consensusv1.Method, response []byte, size int, revision int64) []attribute.KeyValue {
	attrs := append(number("holdfast.revision", revision), attribute.Int("holdfast.response.bytes", size))
	if response == nil {
		return attrs
	}
	return append(attrs, peek(response, responseFields[method]...)...)
}

// txn returns the shape of a transaction: the length and the first element of each list.
func (k Keys) txn(request []byte) []attribute.KeyValue {
	// The index is the field number.
	lists := [...]string{1: "holdfast.txn.compare", 2: "holdfast.txn.success", 3: "holdfast.txn.failure"}
	attrs := []attribute.KeyValue{attribute.Bool("holdfast.txn.read_only", wire.TxnReadOnly(request))}
	var counts [len(lists)]int
	wire.EachBytes(request, func(list protowire.Number, element []byte) bool {
		if int(list) < len(lists) {
			counts[list]++
			switch {
			case counts[list] > 1:
			case list == 1:
				key, _ := api.ComparedRange(element)
				attrs = append(attrs, k.Attribute(lists[list]+".key", key)...)
			default:
				attrs = append(attrs, k.operation(lists[list], element)...)
			}
		}
		return true
	})
	for list := 1; list < len(lists); list++ {
		attrs = append(attrs, attribute.Int(lists[list]+".count", counts[list]))
	}
	return attrs
}

func (k Keys) operation(branch string, op []byte) []attribute.KeyValue {
	method, request := api.Operation(op)
	if method == consensusv1.Method_METHOD_UNSPECIFIED {
		return nil
	}
	key, _ := api.MainRange(method, request, nil)
	attrs := append(k.Attribute(branch+".key", key), attribute.String(branch+".type", api.MethodByID(method).Name))
	if method == consensusv1.Method_METHOD_PUT {
		attrs = append(attrs, peek(request, field{3, branch + ".lease", false})...)
	}
	return attrs
}

// Decoded returns the attributes of a decoded request or response of a watch, a keepalive, a lock or an
// election. The name of a lock or an election counts as its key.
func (k Keys) Decoded(message any) (attrs []attribute.KeyValue) {
	switch m := message.(type) {
	case *pb.WatchCreateRequest:
		return append(k.keyRange(m.GetKey(), m.GetRangeEnd()),
			attribute.Int64(asked, m.GetStartRevision()), attribute.Bool(previous, m.GetPrevKv()),
			attribute.Bool("holdfast.request.progress_notify", m.GetProgressNotify()),
			attribute.Bool("holdfast.request.fragment", m.GetFragment()))
	case *pb.WatchResponse:
		attrs = append(attrs, attribute.Int64("holdfast.watch.id", m.GetWatchId()))
	case *pb.LeaseKeepAliveResponse:
		return append(number(leaseID, m.GetID()), attribute.Int64(leaseTTL, m.GetTTL()))
	}
	switch m := message.(type) {
	case interface{ GetHeader() *pb.ResponseHeader }:
		return append(attrs, number("holdfast.revision", m.GetHeader().GetRevision())...)
	case interface {
		GetLeader() *v3electionpb.LeaderKey
	}:
		return k.Decoded(m.GetLeader())
	case interface{ GetName() []byte }:
		attrs = k.Attribute(keyName, m.GetName())
	case interface{ GetKey() []byte }:
		attrs = k.Attribute(keyName, m.GetKey())
	}
	if m, ok := message.(interface{ GetLease() int64 }); ok {
		attrs = append(attrs, number(leaseID, m.GetLease())...)
	}
	return attrs
}
