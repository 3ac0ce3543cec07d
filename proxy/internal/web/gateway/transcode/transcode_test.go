package transcode

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	protoreflect "google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// fill sets random fields of a message.
func fill(t *testing.T, rng *rand.Rand, message protoreflect.Message, depth int) {
	fields := message.Descriptor().Fields()
	for i := range fields.Len() {
		switch field := fields.Get(i); {
		case depth > 5, rng.IntN(4) == 0:
		case field.IsList():
			elements := message.Mutable(field).List()
			for range rng.IntN(4) {
				elements.Append(randomLike(t, rng, elements.NewElement(), depth))
			}
		default:
			message.Set(field, randomLike(t, rng, message.NewField(field), depth))
		}
	}
}

func randomLike(t *testing.T, rng *rand.Rand, zero protoreflect.Value, depth int) protoreflect.Value {
	number := rng.Uint64() >> rng.IntN(65)
	switch v := zero.Interface().(type) {
	case protoreflect.Message:
		fill(t, rng, v, depth+1)
		return zero
	case []byte:
		data := make([]byte, rng.IntN(1<<rng.IntN(17)))
		rand.NewChaCha8([32]byte{byte(number)}).Read(data)
		return protoreflect.ValueOf(data)
	case string:
		return protoreflect.ValueOf(strings.Repeat("a\"<\x00é\n", rng.IntN(3)))
	case bool:
		return protoreflect.ValueOf(number%2 == 0)
	case int64:
		return protoreflect.ValueOf(int64(number))
	case uint64:
		return protoreflect.ValueOf(number)
	case uint32:
		return protoreflect.ValueOf(uint32(number))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(rng.IntN(5)))
	}
	t.Fatalf("a response has a field of type %T", zero.Interface())
	return zero
}

// Each input is two concatenated messages, which a decoder merges, in buffers of random sizes.
func TestEveryResponseEqualsProtoJSON(t *testing.T) {
	rng := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	schemas := pb.File_rpc_proto.Messages()
	for i := range 20 * schemas.Len() {
		schema := schemas.Get(i % schemas.Len())
		if !strings.HasSuffix(string(schema.Name()), "Response") {
			continue
		}
		kind, err := protoregistry.GlobalTypes.FindMessageByName(schema.FullName())
		require.NoError(t, err)
		var encoded []byte
		for range 2 {
			message := kind.New()
			fill(t, rng, message, 0)
			encoded, err = proto.MarshalOptions{}.MarshalAppend(encoded, message.Interface())
			require.NoError(t, err)
		}
		merged := kind.New().Interface()
		require.NoError(t, proto.Unmarshal(encoded, merged))

		var data mem.BufferSlice
		for len(encoded) > 0 {
			n := min(len(encoded), rng.IntN(1<<rng.IntN(16)))
			data = append(data, mem.SliceBuffer(encoded[:n]))
			encoded = encoded[n:]
		}
		var got []byte
		require.NoError(t, JSON("", schema, data, "", func(piece []byte) error {
			require.Less(t, len(piece), 3*pieceBytes)
			got = append(got, piece...)
			return nil
		}))
		require.JSONEq(t, protojson.MarshalOptions{UseProtoNames: true}.Format(merged), string(got))
	}
}

func TestAMalformedMessageIsAnError(t *testing.T) {
	schema := new(pb.RangeResponse).ProtoReflect().Descriptor()
	for _, encoded := range []string{"\x12", "\x12\x05a", "\x12\x02\x0a\x09", "\x0d\x00", "\xff"} {
		err := JSON("", schema, mem.BufferSlice{mem.SliceBuffer(encoded)}, "", func([]byte) error { return nil })
		require.ErrorIs(t, err, errMalformed, "%q", encoded)
	}
}
