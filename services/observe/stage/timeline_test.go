package stage

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestATimelineIsBoundedAndNeverEarly(t *testing.T) {
	const revisions = 10 * pointsMax
	at := func(revision int64) Time { return Time(time.Duration(revision) * time.Millisecond) }
	end := at(2 * revisions)
	var timeline Timeline
	for revision := range int64(revisions) {
		timeline.PassAt(revision, at(revision))
		timeline.PassAt(revision-1, end) // it has passed already
	}
	require.LessOrEqual(t, len(timeline.points), pointsMax)
	for revision := range int64(revisions) {
		excess := timeline.When(revision, end).Sub(at(revision))
		require.GreaterOrEqual(t, excess, time.Duration(0))
		if revision > revisions-pointsMax {
			require.Less(t, excess, timelineStep)
		}
	}
	require.Equal(t, end, timeline.When(revisions, end))
	require.Equal(t, at(1), timeline.When(revisions-1, at(1)))
}
