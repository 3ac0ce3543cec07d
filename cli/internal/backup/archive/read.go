package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// ErrMissing is the cause of a Fault for an object that does not exist.
var ErrMissing = errors.New("missing")

// Fault is the error for an object that is missing or damaged.
type Fault struct {
	Name string
	// Cause wraps ErrMissing or segment.ErrDamaged.
	Cause error
}

func (f *Fault) Error() string { return f.Name + " is " + f.Cause.Error() }

// Unwrap returns the cause.
func (f *Fault) Unwrap() error { return f.Cause }

// Damaged returns the Fault for an object with wrong contents.
func Damaged(name, format string, args ...any) *Fault {
	return &Fault{name, fmt.Errorf("%w: %s", segment.ErrDamaged, fmt.Sprintf(format, args...))}
}

// IsFault reports whether err means that one object is missing or damaged, as opposed to a bucket failure, a
// wrong encryption key or a format of a newer release.
func IsFault(err error) bool {
	_, ok := errors.AsType[*Fault](err)
	return ok
}

// classify adds the object's name to an error of reading or decoding it.
func classify(name string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &Fault{name, ErrMissing}
	case errors.Is(err, segment.ErrDamaged):
		return &Fault{name, err}
	case errors.Is(err, segment.ErrKey), errors.Is(err, segment.ErrVersion):
		return fmt.Errorf("%s is %w", name, err)
	}
	return err
}

func (a *Archive) read(ctx context.Context, sequence uint64) ([]byte, error) {
	data, err := bucket.Read(ctx, a.Bucket, SegmentName(sequence))
	return data, classify(SegmentName(sequence), err)
}

// Header returns the header and the checksum of a segment. It needs no key.
func (a *Archive) Header(ctx context.Context, sequence uint64) (segment.Header, segment.Sum, error) {
	data, err := a.read(ctx, sequence)
	if err != nil {
		return segment.Header{}, segment.Sum{}, err
	}
	return parseHeader(sequence, data)
}

// Segment returns one decoded segment.
func (a *Archive) Segment(ctx context.Context, sequence uint64) (*segment.Segment, error) {
	data, err := a.read(ctx, sequence)
	if err != nil {
		return nil, err
	}
	s, err := segment.Decode(data, a.Keys)
	return s, classify(SegmentName(sequence), err)
}

// End returns the cluster ID, generation, revision and digest at the end of a segment. For the digest it reads
// backwards to a segment that has a revision or a state.
func (a *Archive) End(ctx context.Context, sequence uint64) (end follow.State, _ error) {
	for last := sequence; ; sequence-- {
		s, err := a.Segment(ctx, sequence)
		if err != nil {
			return end, err
		}
		if sequence == last {
			end = follow.State{ClusterID: s.ClusterID, Generation: s.Generation, Revision: s.LastRevision}
		}
		for _, record := range slices.Backward(s.Records) {
			if record.Kind == follow.KindRevision {
				end.Digest = follow.Digest(record.Events)
				return end, nil
			}
		}
		if s.State != nil {
			end.Digest = s.State.Digest
			return end, nil
		}
	}
}

func parseHeader(sequence uint64, data []byte) (segment.Header, segment.Sum, error) {
	header, err := segment.DecodeHeader(data)
	if err == nil && header.Sequence != sequence {
		err = fmt.Errorf("%w: it holds segment %d", segment.ErrDamaged, header.Sequence)
	}
	if err != nil {
		return segment.Header{}, segment.Sum{}, classify(SegmentName(sequence), err)
	}
	return header, segment.SumOf(data), nil
}

// ReadSnapshot writes the snapshot's database to w, and its stored bytes to counter.
func (a *Archive) ReadSnapshot(ctx context.Context, s Snapshot, w, counter io.Writer) error {
	object, err := a.Bucket.Open(ctx, s.Name())
	if err != nil {
		return classify(s.Name(), err)
	}
	defer object.Close()
	defer context.AfterFunc(ctx, func() { _ = object.Close() })() // interrupts the copy
	err = segment.DecodeSnapshot(w, io.TeeReader(object, counter), a.Keys)
	if errors.Is(err, segment.ErrKey) || errors.Is(err, segment.ErrVersion) {
		// No checksum covers a snapshot's header. Its first segment has one, and the same writer.
		if _, unreadable := a.Segment(ctx, s.Sequence); unreadable == nil {
			return Damaged(s.Name(), "its header names another format or key than its first segment")
		}
	}
	return classify(s.Name(), err)
}

// Segments yields the timeline's segments from first, which must hold a full copy of the leases and users, to the
// timeline's end. It checks that each continues the previous one. An error, such as a *Fault, is the last item.
func (a *Archive) Segments(ctx context.Context, t Timeline, first uint64) iter.Seq2[*segment.Segment, error] {
	return func(yield func(*segment.Segment, error) bool) {
		c := chain{archive: a, timeline: t}
		for sequence, read := range a.prefetch(ctx, t, first) {
			data, err := read.data, read.err
			if errors.Is(err, ErrMissing) {
				data, err = a.readIfDue(ctx, t, sequence)
			}
			var s *segment.Segment
			if err == nil && data != nil {
				s, err = c.next(sequence, data)
			}
			if s == nil && err == nil || !yield(s, err) || err != nil {
				return
			}
		}
	}
}

// readIfDue reads a segment that did not exist a moment ago. It returns nil at the end of the log.
func (a *Archive) readIfDue(ctx context.Context, t Timeline, sequence uint64) ([]byte, error) {
	if t.Limit == 0 && sequence > t.Snapshots[len(t.Snapshots)-1].Sequence {
		if later, err := a.next(ctx, sequence); err != nil || later == 0 {
			return nil, err
		}
	}
	return a.read(ctx, sequence)
}

// chain decodes consecutive segments.
type chain struct {
	archive  *Archive
	timeline Timeline
	// previous is the header of the last decoded segment. Its Sequence is 0 until one has been decoded.
	previous segment.Header
	sum      segment.Sum
}

// next decodes a segment and checks that it continues the previous one. It returns nil, without an error, if
// the segment begins a later timeline.
func (c *chain) next(sequence uint64, data []byte) (*segment.Segment, error) {
	name := SegmentName(sequence)
	header, sum, err := parseHeader(sequence, data)
	switch first := c.previous.Sequence == 0; {
	case err != nil:
		return nil, err
	case first && (header.Timeline != c.timeline.ID || header.StateSequence != sequence):
		return nil, Damaged(name, "it lacks the full copy of leases and users from which a replay of timeline %d starts", c.timeline.ID)
	case header.Timeline > c.timeline.ID && header.Previous == segment.Sum{}:
		return nil, nil
	case !first && (header.Previous != c.sum || header.AfterRevision != c.previous.LastRevision):
		return nil, Damaged(name, "it does not continue the previous segment")
	}
	c.previous, c.sum = header, sum
	s, err := segment.Decode(data, c.archive.Keys)
	return s, classify(name, err)
}

// prefetchMax is how many segments are read ahead, which hides the latency of remote storage.
const prefetchMax = 16

type fetched struct {
	data []byte
	err  error
}

// prefetch yields each number from first to the timeline's limit, with the result of reading that segment.
func (a *Archive) prefetch(ctx context.Context, t Timeline, first uint64) iter.Seq2[uint64, fetched] {
	return func(yield func(uint64, fetched) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var reading sync.WaitGroup
		defer func() { cancel(); reading.Wait() }()
		var pending []chan fetched
		for sequence := first; t.within(sequence); sequence++ {
			for len(pending) < prefetchMax {
				result, wanted := make(chan fetched, 1), sequence+uint64(len(pending))
				pending = append(pending, result)
				reading.Go(func() {
					data, err := a.read(ctx, wanted)
					result <- fetched{data, err}
				})
			}
			if !yield(sequence, <-pending[0]) {
				return
			}
			pending = pending[1:]
		}
	}
}
