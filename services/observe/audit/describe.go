package audit

import (
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/config"
)

// describe adds the call's keys or details. It returns false for a request that changes nothing,
// although its method can.
func (l *line) describe(c Call) (changes bool) {
	switch r := decodeRequest(c).(type) {
	case nil:
	case *pb.PutRequest:
		l.addKey("put", r.GetKey(), nil, r.GetLease())
	case *pb.DeleteRangeRequest:
		l.addKey("delete", r.GetKey(), r.GetRangeEnd(), 0)
		response := new(pb.DeleteRangeResponse)
		return c.Err != nil || proto.Unmarshal(c.Response, response) != nil || response.GetDeleted() > 0
	case *migrationv1.ImportRequest:
		return l.addImport(r) || c.Err != nil
	case *pb.RangeRequest:
		l.addKey("get", r.GetKey(), r.GetRangeEnd(), 0)
	case *historyv1.ListChangesRequest:
		l.addKey("get", r.GetKey(), r.GetRangeEnd(), 0)
	case *pb.WatchRequest:
		l.addKey("watch", r.GetCreateRequest().GetKey(), r.GetCreateRequest().GetRangeEnd(), 0)
	case *pb.TxnRequest:
		if c.Err == nil && !mayWrite(r) { // spares decoding the response of a large read
			return false
		}
		var response *pb.TxnResponse
		if decoded := new(pb.TxnResponse); c.Err == nil && proto.Unmarshal(c.Response, decoded) == nil {
			response = decoded
		}
		return l.addTxn(r, response, Denied(c.Err))
	case *pb.AlarmRequest:
		l.addDetails(r.ProtoReflect())
		return r.GetAction() != pb.AlarmRequest_GET
	case *pb.LeaseGrantRequest:
		if granted := new(pb.LeaseGrantResponse); proto.Unmarshal(c.Response, granted) == nil && granted.GetID() != 0 {
			r.ID, r.TTL = granted.GetID(), granted.GetTTL()
		}
		l.addDetails(r.ProtoReflect())
	default:
		l.addDetails(r.ProtoReflect())
	}
	return true
}

// decodeRequest returns nil if the request is malformed or of an unknown type. It uses the full
// decoder, so that the log shows what the node saw even if a field is repeated.
func decodeRequest(c Call) proto.Message {
	prototype := requestTypes()[[2]string{c.Method.Service, c.Method.Name}]
	if prototype == nil {
		return nil
	}
	request := prototype.New().Interface()
	if proto.Unmarshal(c.Request, request) != nil {
		return nil
	}
	return request
}

func mayWrite(txn *pb.TxnRequest) bool {
	writes := func(op *pb.RequestOp) bool {
		return op.GetRequestPut() != nil || op.GetRequestDeleteRange() != nil || mayWrite(op.GetRequestTxn())
	}
	return slices.ContainsFunc(txn.GetSuccess(), writes) || slices.ContainsFunc(txn.GetFailure(), writes)
}

// addImport describes a step of a live migration. It returns false for the parts between the start and
// the end, which carry the source's data and arrive continually.
func (l *line) addImport(r *migrationv1.ImportRequest) bool {
	l.Details = map[string]any{"step": "part", "purpose": r.GetClaim().GetPurpose().String()}
	if take := r.GetTake(); take != nil {
		l.Details["step"], l.Details["source"], l.Details["reopen"] = "take", id(take.GetSourceClusterId()), take.GetReopen()
	}
	if bump := r.GetTake().GetBumpRevision(); bump != 0 {
		l.Details["bump_revision"] = bump
	}
	if finish := r.GetFinish(); finish != nil {
		l.Details["step"], l.Details["revision"] = "finish", finish.GetRevision()
	}
	return r.GetPart() == nil
}

// addTxn adds the writes of the branch that ran, or of both if response is nil. With reads, it also
// adds the keys that the transaction reads or compares. It reports whether it found a write.
func (l *line) addTxn(request *pb.TxnRequest, response *pb.TxnResponse, reads bool) (writes bool) {
	for _, compare := range request.GetCompare() {
		if reads {
			l.addKey("get", compare.GetKey(), compare.GetRangeEnd(), 0)
		}
	}
	ops := request.GetFailure()
	if response == nil {
		ops = slices.Concat(request.GetSuccess(), ops)
	} else if response.GetSucceeded() {
		ops = request.GetSuccess()
	}
	for i, op := range ops {
		var result *pb.ResponseOp
		if i < len(response.GetResponses()) {
			result = response.GetResponses()[i]
		}
		switch r := op.GetRequest().(type) {
		case *pb.RequestOp_RequestPut:
			l.addKey("put", r.RequestPut.GetKey(), nil, r.RequestPut.GetLease())
			writes = true
		case *pb.RequestOp_RequestDeleteRange:
			if result == nil || result.GetResponseDeleteRange().GetDeleted() > 0 {
				l.addKey("delete", r.RequestDeleteRange.GetKey(), r.RequestDeleteRange.GetRangeEnd(), 0)
				writes = true
			}
		case *pb.RequestOp_RequestRange:
			if reads {
				l.addKey("get", r.RequestRange.GetKey(), r.RequestRange.GetRangeEnd(), 0)
			}
		case *pb.RequestOp_RequestTxn:
			writes = l.addTxn(r.RequestTxn, result.GetResponseTxn(), reads) || writes
		}
	}
	return writes
}

// addDetails copies the fields of a request that are known to hold no secret. A field that etcd's
// API gains later stays out until it is listed here.
func (l *line) addDetails(request protoreflect.Message) {
	l.Details = map[string]any{}
	for field, value := range request.Range {
		switch name := string(field.Name()); name {
		case "name", "user", "role", "version":
			l.Details[name] = l.cut(value.String())
		case "TTL", "revision", "physical", "isLearner":
			l.Details[name] = value.Interface()
		case "action", "alarm":
			l.Details[name] = value.Interface()
			if known := field.Enum().Values().ByNumber(value.Enum()); known != nil {
				l.Details[name] = known.Name()
			}
		case "ID", "memberID", "targetID":
			if field.Kind() == protoreflect.Int64Kind {
				value = protoreflect.ValueOfUint64(uint64(value.Int()))
			}
			l.Details[name] = id(value.Uint())
		}
	}
	switch r := request.Interface().(type) {
	case interface{ GetPeerURLs() []string }:
		l.Details["peerURLs"] = l.cut(config.Redact(strings.Join(r.GetPeerURLs(), ",")))
	case interface{ GetPerm() *authpb.Permission }:
		l.addKey("grant "+r.GetPerm().GetPermType().String(), r.GetPerm().GetKey(), r.GetPerm().GetRangeEnd(), 0)
	case *pb.AuthRoleRevokePermissionRequest:
		l.addKey("revoke", r.GetKey(), r.GetRangeEnd(), 0)
	}
}

// requestTypes maps the service and name of each method to its request type. It parses descriptors, which would
// slow down the start of every command.
var requestTypes = sync.OnceValue(func() map[[2]string]protoreflect.MessageType {
	types := map[[2]string]protoreflect.MessageType{}
	for m := range api.Methods() {
		found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(m.Service + "." + m.Name))
		if method, ok := found.(protoreflect.MethodDescriptor); err == nil && ok {
			types[[2]string{m.Service, m.Name}], _ = protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
		}
	}
	return types
})
