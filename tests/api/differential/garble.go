package differential

import (
	"bytes"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// garble mutates a request's encoding. The result may be equivalent, a different request, or
// invalid.
func (g *Generator) garble(op Op) Op {
	raw := mustMarshal(op.Request)
	for range 1 + g.rng.IntN(3) {
		raw = g.spoil(raw)
	}
	meant := op.Request.ProtoReflect().New().Interface()
	if proto.Unmarshal(raw, meant) != nil {
		meant = op.Request.ProtoReflect().New().Interface() // the request cannot be decoded
	}
	if alarm, ok := meant.(*pb.AlarmRequest); ok && alarm.GetAction() != pb.AlarmRequest_GET {
		return op // nothing would clear the alarm that it raises
	}
	op.Request, op.Raw = meant, raw
	return op
}

func mustMarshal(m proto.Message) []byte {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(err)
	}
	return append([]byte{}, data...) // non-nil even if empty
}

// spoil applies one random mutation to an encoded message.
func (g *Generator) spoil(data []byte) []byte {
	at := g.rng.IntN(len(data) + 1)
	field := protowire.Number(1 + g.rng.IntN(20))
	switch g.rng.IntN(10) {
	case 0: // truncate
		return data[:at]
	case 1, 2: // flip a bit
		if at < len(data) {
			data[at] ^= 1 << g.rng.IntN(8)
		}
		return data
	case 3: // insert a byte
		return slices.Insert(data, at, byte(g.rng.IntN(256)))
	case 4: // duplicate: repeated fields grow; for scalars the last value wins
		return append(data, bytes.Clone(data)...)
	case 5: // a varint, possibly overlong
		data = protowire.AppendTag(data, field, protowire.VarintType)
		return append(data, pick(g.rng, [][]byte{
			{0},
			{1},
			{0x81, 0x80, 0x00},
			{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01},
			{0xff, 0xff, 0xff, 0xff, 0x1f},
			{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f},
		})...)
	case 6: // a bytes field, possibly invalid UTF-8
		return protowire.AppendBytes(protowire.AppendTag(data, field, protowire.BytesType), pick(g.rng, [][]byte{nil, []byte("a"), {0xff}, {8, 1}}))
	case 7: // fixed-width and group wire types, which no request uses
		data = protowire.AppendTag(data, field, pick(g.rng, []protowire.Type{protowire.Fixed32Type, protowire.Fixed64Type, protowire.StartGroupType, protowire.EndGroupType}))
		return append(data, make([]byte, 4*g.rng.IntN(3))...)
	case 8: // a complete group
		return protowire.AppendTag(protowire.AppendTag(data, field, protowire.StartGroupType), field, protowire.EndGroupType)
	default: // a zero or out-of-range field number
		return append(data, pick(g.rng, [][]byte{{0x00, 0x01}, {0xf8, 0xff, 0xff, 0xff, 0x7f, 0x01}, {0xf8, 0xff, 0xff, 0xff, 0x0f, 0x01}})...)
	}
}

// sized returns a write whose size is within a few bytes of the request limit or of gRPC's message
// limit.
func (g *Generator) sized() Op {
	const messageBytesMax = requestBytesMax + 512<<10
	size := g.rng.IntN(9) - 4 + pick(g.rng, []int{proposedBytesMax, requestBytesMax, messageBytesMax})
	put := &pb.PutRequest{Key: g.key(), Value: make([]byte, size)}
	op := ask(methodPut, put)
	if g.chance(3) {
		op = ask(methodTxn, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}})
	}
	put.Value = put.Value[:2*size-proto.Size(op.Request)]
	return op
}
