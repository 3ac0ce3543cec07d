package archive

import (
	"context"
	"errors"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
)

// Range is an interval in which every revision and time can be restored.
type Range struct {
	Timeline uint32
	// Reason and ClusterID are zero if the range is a snapshot without segments.
	Reason    segment.Reason
	ClusterID uint64

	FirstRevision, LastRevision int64
	FirstTime, LastTime         time.Time
	Snapshots                   int
	// Fault names the missing or damaged segment that ends the range, or is nil if the range reaches the end
	// of the timeline.
	Fault *Fault
}

// span is a run of consecutive segment numbers.
type span struct{ first, last uint64 }

// Ranges returns the timeline's ranges, oldest first. It lists the segments but reads only those at
// the ends of ranges, so it finds missing segments and not all damaged ones.
func (a *Archive) Ranges(ctx context.Context, t Timeline) (ranges []Range, _ error) {
	spans, err := a.spans(ctx, t)
	if err != nil {
		return nil, err
	}
	var current span
	for _, s := range t.Snapshots {
		if n := len(ranges); s.Sequence <= current.last && (ranges[n-1].Fault == nil || s.Revision <= ranges[n-1].LastRevision) {
			ranges[n-1].Snapshots++
			ranges[n-1].extend(s.Revision, s.Time)
			continue
		}
		for len(spans) > 0 && spans[0].last < s.Sequence {
			spans = spans[1:]
		}
		r := Range{Timeline: t.ID, FirstRevision: s.Revision, FirstTime: s.Time, Snapshots: 1, Fault: &Fault{SegmentName(s.Sequence), ErrMissing}}
		r.extend(s.Revision, s.Time)
		if len(spans) > 0 && spans[0].first <= s.Sequence {
			current = span{s.Sequence, spans[0].last}
			r.Fault = nil
			if next := current.last + 1; len(spans) > 1 || next < t.Limit || next <= t.Snapshots[len(t.Snapshots)-1].Sequence {
				r.Fault = &Fault{SegmentName(next), ErrMissing}
			}
			if err := a.findEnd(ctx, &r, current); err != nil {
				return nil, err
			}
		}
		ranges = append(ranges, r)
	}
	return ranges, nil
}

func (r *Range) extend(revision int64, at time.Time) {
	if r.LastRevision = max(r.LastRevision, revision); at.After(r.LastTime) {
		r.LastTime = at
	}
}

func (a *Archive) spans(ctx context.Context, t Timeline) (spans []span, _ error) {
	for sequence, err := range a.sequences(ctx, t.Snapshots[0].Sequence) {
		switch n := len(spans); {
		case err != nil:
			return nil, err
		case !t.within(sequence):
			return spans, nil
		case n > 0 && spans[n-1].last == sequence-1:
			spans[n-1].last = sequence
		default:
			spans = append(spans, span{sequence, sequence})
		}
	}
	return spans, nil
}

// findEnd extends the range to the last intact segment of its timeline in the span.
func (a *Archive) findEnd(ctx context.Context, r *Range, in span) error {
	for sequence := in.last; sequence >= in.first; sequence-- {
		header, _, err := a.Header(ctx, sequence)
		if fault, ok := errors.AsType[*Fault](err); ok {
			r.Fault = fault
		} else if err != nil {
			return err
		} else if header.Timeline == r.Timeline {
			r.Reason, r.ClusterID = header.Reason, header.ClusterID
			r.extend(header.LastRevision, time.Unix(0, header.Time))
			return nil
		}
	}
	return nil
}
