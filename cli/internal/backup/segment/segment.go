// Package segment encodes and decodes the objects of a backup: segments, which hold a run of records,
// and snapshots. FORMAT.md specifies the bytes. Stored objects must stay readable by every later
// release.
package segment

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

var (
	// ErrDamaged is returned, wrapped, for an object that is corrupt or malformed.
	ErrDamaged = errors.New("damaged")
	// ErrVersion is returned, wrapped, for an intact object of a later release.
	ErrVersion = errors.New("written by a newer release of Holdfast")
)

const (
	version       = 1
	flagEncrypted = 1
	// bodyBytesMax limits a decompressed body. A revision is never split, so it limits a revision too.
	bodyBytesMax = 1<<31 - 1
)

var segmentMagic = [4]byte{'H', 'F', 'B', 'S'}

// prefix begins every object.
type prefix struct {
	Magic          [4]byte
	Version, Flags uint16
}

// Reason says why a timeline began.
type Reason uint32

const (
	// First is the first timeline of a bucket.
	First Reason = iota + 1
	// Compacted follows a gap: the source compacted revisions before they were copied.
	Compacted
	// Diverged follows a restore or replacement of the source.
	Diverged
	// Damaged follows a timeline whose last segments could not be read.
	Damaged
)

// String returns the word that commands print.
func (r Reason) String() string {
	if r < First || r > Damaged {
		return "unknown"
	}
	return [...]string{First: "first", Compacted: "compacted", Diverged: "new-history", Damaged: "damaged"}[r]
}

// Header describes a segment. It is never encrypted. Its fields are stored in this order.
type Header struct {
	// Sequence numbers the segments of a bucket from 1, without gaps.
	Sequence uint64
	// StateSequence is the number of the latest segment with a State (a full copy of the leases and users),
	// which may be this one.
	StateSequence uint64
	// Timeline numbers the unbroken runs of history in a bucket from 1.
	Timeline uint32
	Reason   Reason
	// ClusterID identifies the source, and Writer one start of the backup process.
	ClusterID, Writer uint64
	// The segment holds the revisions in (AfterRevision, LastRevision].
	AfterRevision, LastRevision int64
	// Index is the follow.State.Index at the end of the segment.
	Index uint64
	// Time, in Unix nanoseconds, is the moment up to which this segment and the earlier ones hold all changes.
	Time int64
	// Previous is the Sum of the previous segment in the timeline, or zero.
	Previous Sum
}

// Sum is the SHA-256 that ends a segment.
type Sum [sha256.Size]byte

var headBytes = binary.Size(prefix{}) + binary.Size(Header{})

// Segment is a decoded segment.
type Segment struct {
	Header
	// State is the state before the records, if StateSequence equals Sequence, and nil otherwise.
	State *follow.State
	// Records has no progress records.
	Records []follow.Record
	// Generation is that of the source, or nil if it is unknown.
	Generation *uint64
	// CompactRevision is the source's when the segment was written, up to LastRevision, or 0.
	CompactRevision int64
	// Compresses is set if the source was known to compress its values when the segment was written.
	Compresses bool
	// CopyOf is the cluster that the source was copying, as a standby or the target of a migration, or zero.
	CopyOf follow.Identity
	// TakeoverTimeout is the writer's setting. It is 0 if the writer's release did not store it, and that
	// release did not store Record.Earliest either.
	TakeoverTimeout time.Duration
}

// Encode returns the stored form of s, encrypted if keys is not nil.
func (s *Segment) Encode(keys *Keys) ([]byte, error) {
	var out bytes.Buffer
	if err := errors.Join(binary.Write(&out, binary.BigEndian, newPrefix(segmentMagic, keys)), binary.Write(&out, binary.BigEndian, s.Header)); err != nil {
		return nil, err
	}
	// The body repeats the header's hash, so that encryption authenticates the header too.
	headSum := sha256.Sum256(out.Bytes())
	body := s.appendBody(headSum[:])
	if len(body) > bodyBytesMax {
		return nil, fmt.Errorf("revisions %d to %d have %d bytes, which is too large for a segment", s.AfterRevision+1, s.LastRevision, len(body))
	}
	sealed, err := keys.encrypt(&out)
	if err != nil {
		return nil, err
	}
	_, err = sealed.Write(appendFrame(s.encodeNotes(), body))
	if err := errors.Join(err, sealed.Close()); err != nil {
		return nil, err
	}
	sum := sha256.Sum256(out.Bytes())
	return append(out.Bytes(), sum[:]...), nil
}

func newPrefix(magic [4]byte, keys *Keys) prefix {
	if keys != nil {
		return prefix{magic, version, flagEncrypted}
	}
	return prefix{magic, version, 0}
}

func (p prefix) check(magic [4]byte) error {
	switch {
	case p.Magic != magic:
		return damaged("it does not begin with %s", magic[:])
	case p.Version != version || p.Flags&^flagEncrypted != 0:
		return fmt.Errorf("%w (format %d, flags %#x)", ErrVersion, p.Version, p.Flags)
	}
	return nil
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrDamaged}, args...)...)
}

// SumOf returns the checksum of a segment that Encode returned or DecodeHeader accepted.
func SumOf(data []byte) Sum { return Sum(data[len(data)-sha256.Size:]) }

// DecodeHeader verifies the segment's checksum and returns its header. It needs no key.
func DecodeHeader(data []byte) (Header, error) {
	_, header, err := decodeHead(data)
	return header, err
}

func decodeHead(data []byte) (p prefix, h Header, _ error) {
	if len(data) < sha256.Size || sha256.Sum256(data[:len(data)-sha256.Size]) != SumOf(data) {
		return p, h, damaged("its SHA-256 does not match")
	}
	in := bytes.NewReader(data[:len(data)-sha256.Size])
	if binary.Read(in, binary.BigEndian, &p) != nil {
		return p, h, damaged("it is too short")
	}
	if err := p.check(segmentMagic); err != nil {
		return p, h, err
	}
	if binary.Read(in, binary.BigEndian, &h) != nil || h.StateSequence < 1 || h.StateSequence > h.Sequence || h.AfterRevision < 1 || h.LastRevision < h.AfterRevision {
		return p, h, damaged("its header is invalid")
	}
	return p, h, nil
}

// Decode verifies and decodes a segment. keys may be nil. Its errors wrap ErrDamaged, ErrVersion or
// ErrKey.
func Decode(data []byte, keys *Keys) (*Segment, error) {
	p, header, err := decodeHead(data)
	if err != nil {
		return nil, err
	}
	opened, err := keys.decrypt(p, bytes.NewReader(data[headBytes:len(data)-sha256.Size]))
	if err != nil {
		return nil, err
	}
	payload, err := io.ReadAll(opened)
	if err != nil {
		return nil, damaged("%v", err)
	}
	body, err := decompressor().DecodeAll(payload, nil)
	if err != nil {
		return nil, damaged("%v", err)
	}
	headSum := sha256.Sum256(data[:headBytes])
	body, ok := bytes.CutPrefix(body, headSum[:])
	if !ok {
		return nil, damaged("its body belongs to another header")
	}
	s := &Segment{Header: header}
	if err := cmp.Or(s.parseBody(body), s.parseNotes(payload)); err != nil {
		return nil, err
	}
	return s, nil
}
