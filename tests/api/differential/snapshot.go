package differential

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// snapshotPartBytes is the size of every snapshot chunk except the last two.
const snapshotPartBytes = 32 << 10

// snapshot reduces a snapshot stream to one response. The two databases never have identical bytes,
// so the blob instead describes the stream: any malformed chunks, and whether the final checksum
// matches.
type snapshot struct {
	answer *pb.SnapshotResponse
	sum    hash.Hash
	last   *pb.SnapshotResponse
}

func newSnapshot(answer *pb.SnapshotResponse) *snapshot {
	return &snapshot{answer: answer, sum: sha256.New()}
}

// take processes the next chunk. It hashes a chunk only when the next one arrives, because the last
// chunk is the checksum.
func (s *snapshot) take(message proto.Message) {
	part, last := message.(*pb.SnapshotResponse), s.last
	s.last, s.answer.Version, s.answer.RemainingBytes = part, part.GetVersion(), part.GetRemainingBytes()
	if last == nil {
		return
	}
	_, _ = s.sum.Write(last.GetBlob())
	rest := last.GetRemainingBytes()
	if rest > 0 && (len(last.GetBlob()) != snapshotPartBytes || rest-part.GetRemainingBytes() != uint64(len(part.GetBlob()))) || part.GetVersion() != last.GetVersion() {
		s.answer.Blob = fmt.Appendf(s.answer.Blob, "%d bytes of version %s before the last %d, then %d of version %s before the last %d; ",
			len(last.GetBlob()), last.GetVersion(), rest, len(part.GetBlob()), part.GetVersion(), part.GetRemainingBytes())
	}
	if rest == 0 && bytes.Equal(part.GetBlob(), s.sum.Sum(nil)) {
		s.answer.Blob = append(s.answer.Blob, "checksum"...)
	}
}
