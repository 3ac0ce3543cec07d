// Package strict makes the Go clients of the tests as demanding as clients in other languages: they accept
// only what etcd could have sent. Importing it installs the check of the bytes for the whole test process.
//
// A violation panics, because many tests inject faults and would take an error for an expected one.
package strict

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// gRPC allows a codec to be registered only during initialization.
func init() {
	if testing.Testing() { // the benchmark must not pay for the check
		encoding.RegisterCodecV2(codec{encoding.GetCodecV2(grpcproto.Name)})
	}
}

func enforce(violation error) {
	if violation != nil {
		panic(violation)
	}
}

type codec struct{ encoding.CodecV2 }

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if message, ok := v.(proto.Message); ok && isResponse(message) {
		return Unmarshal(data.Materialize(), message)
	}
	return c.CodecV2.Unmarshal(data, v)
}

// isResponse reports whether the message is a response of etcd's API.
func isResponse(message proto.Message) bool {
	name := message.ProtoReflect().Descriptor().FullName()
	service := name.Parent()
	return strings.HasSuffix(string(name), "Response") &&
		(service == "etcdserverpb" || service == "v3lockpb" || service == "v3electionpb")
}

// Unmarshal decodes a response, and panics unless an ordinary encoder produces the same bytes for it.
func Unmarshal(data []byte, response proto.Message) error {
	if err := proto.Unmarshal(data, response); err != nil {
		return err
	}
	enforce(checkBytes(data, response))
	return nil
}

func checkBytes(data []byte, decoded proto.Message) error {
	ordinary, err := proto.Marshal(decoded)
	if err != nil || bytes.Equal(data, ordinary) {
		return err
	}
	at := 0
	for at < min(len(data), len(ordinary)) && data[at] == ordinary[at] {
		at++
	}
	return fmt.Errorf("a %T is not encoded as etcd would: from byte %d it has %.40x instead of %.40x",
		decoded, at, data[at:], ordinary[at:])
}
