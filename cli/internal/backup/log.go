package backup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/config"
)

// loggedChange is one line of "backup log". Every key is always present.
type loggedChange struct {
	Timeline uint32 `json:"timeline"`
	Revision int64  `json:"revision"`
	Time     string `json:"time"`
	// Earliest is empty unless the change was made at an unknown time between it and Time.
	Earliest string `json:"earliest"`
	Change   string `json:"change"`
	Key      []byte `json:"key"`
}

func declareLog(f *pflag.FlagSet) connect.Action {
	from, format := DeclareLocation(f, "from"), config.NewChoice("table", "json")
	prefix := f.String("prefix", "", "List only the keys with this prefix.")
	timeline := f.Uint32("timeline", 0, "List only this timeline, as numbered by backup list.")
	f.VarP(format, "write-out", "w", "Output format. json prints one object per line, with the key in base64.")
	return func(ctx context.Context, c connect.Console) error {
		replayer, err := from.Replayer(c)
		if err != nil {
			return err
		}
		out := bufio.NewWriter(c.Stdout)
		write := tableWriter(out)
		if format.String() == "json" {
			write = func(change loggedChange) error { return json.NewEncoder(out).Encode(change) }
		}
		listed := false
		err = replayer.Changes(ctx, *timeline, []byte(*prefix), func(timeline uint32, r follow.Record, event *mvccpb.Event) error {
			listed = true
			return write(newLoggedChange(timeline, r, event))
		})
		if err == nil && !listed && *prefix != "" {
			return fmt.Errorf("%w --prefix %q among the changes in the backup", history.ErrNoMatch, *prefix)
		}
		return errors.Join(err, out.Flush())
	}
}

func newLoggedChange(timeline uint32, r follow.Record, event *mvccpb.Event) loggedChange {
	// Rounding up makes a restore to that time include the change.
	c := loggedChange{Timeline: timeline, Revision: r.Revision, Time: replay.FormatTime(r.Time.Add(time.Millisecond - 1)), Change: "put", Key: event.GetKv().GetKey()}
	if r.Revokes {
		c.Change = "lease-ended"
	} else if event.GetType() == mvccpb.Event_DELETE {
		c.Change = "delete"
	}
	if !r.Earliest.IsZero() {
		c.Earliest = replay.FormatTime(r.Earliest)
	}
	return c
}

// tableWriter returns a function that writes a row, and the heading before the first. The columns have fixed
// widths, because the rows are not kept in memory.
func tableWriter(out io.Writer) func(loggedChange) error {
	const row = "%-8v  %-10v  %-25s  %-11s  %s\n"
	heading := fmt.Sprintf(row, "TIMELINE", "REVISION", "TIME", "CHANGE", "KEY")
	return func(c loggedChange) error {
		if c.Earliest != "" {
			c.Time = "<" + c.Time
		}
		_, err := fmt.Fprintf(out, "%s"+row, heading, c.Timeline, c.Revision, c.Time, c.Change, fmt.Sprintf("%q", c.Key))
		heading = ""
		return err
	}
}
