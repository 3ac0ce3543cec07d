package inprocess

import (
	"reflect"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// move transfers the message that src points to into dst by copying the outermost struct.
//
// For a generated protobuf message this also copies the MessageState. Vet forbids that in general,
// because a copy used alongside the original would share state by accident. It is safe here: the
// sender has given up src, and the state holds no lock, only a pointer to the type's immutable
// descriptor and a cached size. proto.Merge would instead traverse the message and copy every byte
// slice.
func move(dst, src any) error {
	to, from := reflect.ValueOf(dst), reflect.ValueOf(src)
	if to.Kind() != reflect.Pointer || to.Type() != from.Type() {
		return status.Errorf(codes.Internal, "direct: the receiver expects %T and was sent %T", dst, src)
	}
	if to.IsNil() || from.IsNil() {
		return status.Errorf(codes.Internal, "direct: nil message %T", src)
	}
	to.Elem().Set(from.Elem())
	return nil
}
