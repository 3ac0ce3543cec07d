package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// listedRange is one range in the output. Every key is always present.
type listedRange struct {
	Timeline      uint32 `json:"timeline"`
	Reason        string `json:"reason"`
	ClusterID     string `json:"cluster_id"`
	FirstRevision int64  `json:"first_revision"`
	LastRevision  int64  `json:"last_revision"`
	FirstTime     string `json:"first_time"`
	LastTime      string `json:"last_time"`
	Snapshots     int    `json:"snapshots"`
	// Gap describes what is lost before the range, and Problem the segment that ends it early.
	Gap     string `json:"gap"`
	Problem string `json:"problem"`
}

func declareList(f *pflag.FlagSet) connect.Action {
	from, format := DeclareLocation(f, "from"), config.NewChoice("table", "json")
	f.VarP(format, "write-out", "w", "Output format.")
	return func(ctx context.Context, c connect.Console) error {
		replayer, err := from.Replayer(c)
		if err != nil {
			return err
		}
		timelines, err := replayer.Archive.Timelines(ctx)
		if err != nil {
			return err
		}
		ranges, err := listRanges(ctx, replayer.Archive, timelines)
		if err != nil {
			return err
		}
		if format.String() == "table" {
			err = writeTable(c.Stdout, ranges)
		} else {
			err = command.WriteJSON(c.Stdout, map[string]any{"ranges": ranges})
		}
		if i := slices.IndexFunc(ranges, func(r listedRange) bool { return r.Problem != "" }); i >= 0 {
			err = errors.Join(err, fmt.Errorf("the backup is damaged: %s", ranges[i].Problem))
		}
		return errors.Join(err, replayer.CheckEnd(ctx, timelines[len(timelines)-1], replay.Target{}))
	}
}

func listRanges(ctx context.Context, a *archive.Archive, timelines []archive.Timeline) (listed []listedRange, _ error) {
	for _, timeline := range timelines {
		ranges, err := a.Ranges(ctx, timeline)
		if err != nil {
			return nil, err
		}
		for _, r := range ranges {
			listed = append(listed, newListedRange(r, listed))
		}
	}
	return listed, nil
}

func newListedRange(r archive.Range, earlier []listedRange) listedRange {
	l := listedRange{
		Timeline: r.Timeline, Reason: r.Reason.String(), ClusterID: fmt.Sprintf("%x", r.ClusterID),
		FirstRevision: r.FirstRevision, LastRevision: r.LastRevision, Snapshots: r.Snapshots,
		// Rounding the first time up keeps it within the range.
		FirstTime: replay.FormatTime(r.FirstTime.Add(time.Millisecond - 1)), LastTime: replay.FormatTime(r.LastTime),
	}
	if r.Fault != nil {
		l.Problem = fmt.Sprintf("%v; the last revision that can be restored before it is %d", r.Fault, r.LastRevision)
	}
	if len(earlier) == 0 {
		return l
	}
	switch previous := earlier[len(earlier)-1]; {
	case r.Reason == segment.Diverged && previous.Timeline != r.Timeline:
		l.Gap = fmt.Sprintf("after revision %d of timeline %d, the cluster was restored or replaced, "+
			"or the bucket passed between a primary and its standby", previous.LastRevision, previous.Timeline)
	case previous.LastRevision+1 < r.FirstRevision:
		l.Gap = fmt.Sprintf("revisions %d to %d cannot be restored", previous.LastRevision+1, r.FirstRevision-1)
	}
	return l
}

func writeTable(w io.Writer, ranges []listedRange) error {
	const padding = 2
	table := tabwriter.NewWriter(w, 0, 0, padding, ' ', 0)
	var notes strings.Builder
	fmt.Fprintln(table, "TIMELINE\tREASON\tCLUSTER\tREVISIONS\tFROM\tTO\tSNAPSHOTS")
	for _, r := range ranges {
		fmt.Fprintf(table, "%d\t%s\t%s\t%d-%d\t%s\t%s\t%d\n", r.Timeline, r.Reason, r.ClusterID, r.FirstRevision, r.LastRevision, r.FirstTime, r.LastTime, r.Snapshots)
		if r.Gap != "" {
			fmt.Fprintf(&notes, "Gap: %s.\n", r.Gap)
		}
		if r.Problem != "" {
			fmt.Fprintf(&notes, "Problem: %s.\n", r.Problem)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := io.WriteString(w, notes.String())
	return err
}
