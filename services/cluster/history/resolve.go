package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
)

// ErrBeforeStart is returned, wrapped, for a time at which a cluster or a backup had not begun.
var ErrBeforeStart = errors.New("the history begins later")

// UncertainError says that the revision at a time is known only within bounds.
type UncertainError struct {
	Time            time.Time
	Lowest, Highest int64
}

func (e *UncertainError) Error() string {
	return fmt.Sprintf("the revision at %s is uncertain: it was between %d and %d; "+
		`choose one with "holdfast history" and pass it instead`, FormatTime(e.Time), e.Lowest, e.Highest)
}

// UnplacedError says that a backup knows only a lower bound of the revision at a time.
type UnplacedError struct {
	Lowest int64
	Text   string
}

func (e *UnplacedError) Error() string { return e.Text }

// resolve returns the revision that the cluster had at a time.
func (c *Cluster) resolve(ctx context.Context, at When) (Point, error) {
	request := &historyv1.ResolveTimeRequest{
		Time: &historyv1.ResolveTimeRequest_UnixMs{UnixMs: max(at.End().UnixMilli(), 1)},
	}
	if at.Ago != 0 {
		request.Time = &historyv1.ResolveTimeRequest_AgoMs{AgoMs: max(at.Ago.Milliseconds(), 1)}
	}
	r, err := c.call(ctx, "look up the time", historyv1.NewHistoryClient(c.Conn).ResolveTime, request)
	if status.Code(err) == codes.Unimplemented {
		return Point{}, errors.New("this cluster, etcd or an earlier Holdfast, does not record times: " +
			`pass a revision from "holdfast history", or a backup with --from`)
	} else if err != nil {
		return Point{}, err
	}
	end := time.UnixMilli(r.GetUnixMs())
	point := Point{Revision: max(r.GetRevision(), r.GetCompactRevision()), Time: end}
	if at.WholeSecond {
		point.Time, point.WholeSecond = at.Time, true
	}
	point.SameSecond = r.GetMaxRevision() - point.Revision
	asked := FormatTime(point.Time)
	now := time.UnixMilli(r.GetNowUnixMs())
	start := time.Unix(0, int64(r.GetGeneration()))
	const chooseLater = `; pass a later time, or a revision from "holdfast history"`
	switch empty := r.GetMaxRevision() == 1; {
	case point.Time.After(now):
		err = fmt.Errorf("%s is in the future: the cluster's clock shows %s", asked, FormatTime(now))
	case r.GetMaxRevision() < r.GetCompactRevision():
		err = fmt.Errorf("%s is too long ago: %w", asked, &CutError{Oldest: r.GetCompactRevision()})
	case empty && r.GetGeneration() == 0:
		err = fmt.Errorf("%w: %s is before the cluster's first write, and may be before its start"+chooseLater,
			ErrBeforeStart, asked)
	case empty && end.Before(start):
		err = fmt.Errorf("%w: %s is before the cluster's start at %s"+chooseLater,
			ErrBeforeStart, asked, FormatTime(start))
	case r.GetUncertain():
		err = &UncertainError{Time: point.Time, Lowest: r.GetRevision(), Highest: r.GetMaxRevision()}
	}
	return point, err
}
