package unmarshal

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Fields of etcdserverpb.PutRequest.
const (
	putKey         protowire.Number = 1
	putValue       protowire.Number = 2
	putLease       protowire.Number = 3
	putPrevKv      protowire.Number = 4
	putIgnoreValue protowire.Number = 5
	putIgnoreLease protowire.Number = 6
)

// Put resets req and decodes data into it. Errors are those of proto.Unmarshal.
func Put(data []byte, req *pb.PutRequest) error {
	req.Reset()
	if decodePut(data, req) {
		return nil
	}
	return proto.Unmarshal(data, req)
}

// NewPut is like Put, but returns the request. Unlike with Put, that can stay on the caller's stack.
func NewPut(data []byte) (*pb.PutRequest, error) { return putOrNew(data, &pb.PutRequest{}) }

// putOrNew never passes req to package proto, which would move it to the heap.
func putOrNew(data []byte, req *pb.PutRequest) (*pb.PutRequest, error) {
	if decodePut(data, req) {
		return req, nil
	}
	unusual := &pb.PutRequest{}
	return unusual, proto.Unmarshal(data, unusual)
}

// decodePut is the fast path of Put. It returns false for input that needs proto.Unmarshal.
func decodePut(data []byte, req *pb.PutRequest) (ok bool) {
	return scan(data, func(field protowire.Number, value []byte) bool {
		switch field {
		case putKey:
			req.Key = value
		case putValue:
			req.Value = value
		default:
			return false
		}
		return true
	}, func(field protowire.Number, value uint64) bool {
		switch field {
		case putLease:
			req.Lease = int64(value)
		case putPrevKv:
			req.PrevKv = value != 0
		case putIgnoreValue:
			req.IgnoreValue = value != 0
		case putIgnoreLease:
			req.IgnoreLease = value != 0
		default:
			return false
		}
		return true
	})
}
