// Package history implements the commands history, diff, undo, export, import, copy, move, backup log and
// backup restore --prefix with services/cluster/history. Those that write keys share one proposal.
//
// Keys and values are untrusted. They reach the output only through showKey, Go's quoting, package keyfile and the
// renderers of values, which let no control character through.
package history

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/backup"
	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Commands returns the commands.
func Commands() []command.Command {
	return []command.Command{
		connect.Command(declareHistory, command.Command{
			Name: "history", Argument: "KEY", Details: historyDetails + whenDetails,
			Summary: "List the changes of a key or prefix, newest first.",
		}),
		connect.Command(declareDiff, command.Command{
			Name: "diff", Argument: "KEY", Details: diffDetails + whenDetails, ErrorCode: exitTrouble,
			Summary: "Show how a key or prefix has changed since a revision or time, or differs from a file.",
		}),
		connect.Command(declareUndo, command.Command{
			Name: "undo", Argument: "REVISION", Details: undoDetails + whenDetails,
			Summary: "Revert one revision, or return a prefix to an earlier revision or time.",
		}),
		connect.Command(declareExport, command.Command{
			Name: "export", Usage: "--prefix PREFIX [flags]", Details: exportDetails + whenDetails,
			NoArguments: "takes only flags: pass --prefix, and redirect the output to a file",
			Summary:     "Print the keys of a prefix as YAML or JSON.",
		}),
		connect.Command(declareImport, command.Command{
			Name: "import", Argument: "FILE", Required: `the file, or "-" for standard input`, Details: importDetails,
			Summary: "Write the keys of a file that differ from the cluster's.",
		}),
		copyOrMove("copy", "Copy a key or prefix.", copyDetails),
		copyOrMove("move", "Rename a key or prefix.", moveDetails),
	}
}

const whenDetails = `

WHEN is a revision, a duration such as 10m, or a time such as 14:05, "yesterday 14:05" or "2026-01-31 14:05".
A time without a zone is local. etcd records no times, so there WHEN must be a revision, unless you pass --from.`

// defaultTimeout allows for an election, and for the retries after it.
const defaultTimeout = 30 * time.Second

// options are the flags that the commands share.
type options struct {
	set             *pflag.FlagSet
	connection      *connect.Flags
	from            *backup.Location
	timeline        uint32
	timeout         time.Duration
	prefix, tempDir string
}

// declareCluster declares the options of a command that needs no past.
func declareCluster(f *pflag.FlagSet) *options {
	o := &options{set: f, connection: connect.Declare(f, "", "127.0.0.1:2379")}
	f.StringVar(&o.tempDir, "temp-dir", "", "Existing `directory` for temporary files. Defaults to TMPDIR or /tmp.")
	command.Mark(f, command.LocalPath, "temp-dir")
	f.DurationVar(&o.timeout, "command-timeout", defaultTimeout,
		"Time to wait for each response of the cluster, including retries.")
	return o
}

// declareOptions declares all options, and the flag that names a point in the past.
func declareOptions(f *pflag.FlagSet, when, whenUsage string) *options {
	o := declareCluster(f)
	o.from = backup.DeclareLocation(f, "from")
	f.Lookup("from").Usage = "Read the past from this `backup`, a directory or s3:// URL, instead of from the cluster. It has what the cluster has compacted."
	f.StringVar(&o.prefix, "prefix", "",
		"Select the keys that start with this `prefix`. KEY --prefix does the same.")
	command.OnlyWith(f, "encryption-key-file", "from")
	f.String(when, "", whenUsage)
	f.Uint32Var(&o.timeline, "timeline", 0, "With --from, the timeline to read, as numbered by backup list.")
	return o
}

// keys returns the keys that the argument or --prefix selects, or all keys if there is neither.
func (o *options) keys(args []string) (api.Range, error) {
	switch {
	case len(args) == 0:
		return history.Prefix(o.prefix), nil
	case o.set.Changed("prefix"):
		return api.Range{}, command.BadInput("pass either a key or --prefix PREFIX")
	case args[0] == "":
		return api.Range{}, command.BadInput("the key is empty")
	}
	return api.Range{Key: args[0]}, nil
}

// when parses a flag, and returns the present if it was not given.
func (o *options) when(flag string) (history.When, error) {
	if !o.set.Changed(flag) {
		return history.When{}, nil
	}
	text := o.set.Lookup(flag).Value.String()
	at, err := parseWhen(flag, text, host.Now())
	if err != nil {
		return at, command.BadInput("--%s is %q: %v", flag, text, err)
	}
	return at, nil
}

// parseWhen is history.ParseWhen with three more words, for the ends of an interval: "now", and "today" and
// "yesterday" for the start of those days.
func parseWhen(flag, text string, now time.Time) (history.When, error) {
	switch strings.ToLower(text) {
	case "now":
		if flag != "since" {
			return history.When{}, nil
		}
		text = "1ms"
	case "today", "yesterday":
		text += " 00:00"
	}
	return history.ParseWhen(text, now)
}

var errUntilBeforeSince = command.BadInput("--until is before --since")

// hintAtPrefix is for a command that has found nothing. If it was given a key, that may have been meant as a prefix.
func (o *options) hintAtPrefix(c connect.Console) {
	if len(c.Args) > 0 {
		fmt.Fprintf(c.Stderr, "Only the key %s itself was selected. For all keys that start with it, use --prefix.\n",
			showKey([]byte(c.Args[0])))
	}
}

// checkSelection is for a command that has found nothing. It returns an error if the source knows no key that the
// argument or --prefix selects, because they were probably mistyped.
func (o *options) checkSelection(ctx context.Context, c connect.Console, source history.Source, keys api.Range) error {
	if keys == history.Prefix("") {
		return nil
	}
	err := history.CheckMatches(ctx, source, keys)
	if errors.Is(err, history.ErrNoMatch) {
		o.hintAtPrefix(c)
		return fmt.Errorf("%w %s, now or in the history that is left; check the key or --prefix",
			err, showKey([]byte(keys.Key)))
	}
	return err
}

// session has the source of the past, and the cluster if it is needed.
type session struct {
	connect.Console

	// backup is nil if the past comes from the cluster.
	backup  *replay.Source
	cluster *history.Cluster
	client  *connect.Client
}

// open calls use with a session. Unless needsCluster is set, a command that reads a backup does not connect.
func (o *options) open(ctx context.Context, c connect.Console, needsCluster bool, use func(session) error) error {
	s := session{Console: c}
	switch {
	case o.timeout <= 0:
		return command.BadInput("--command-timeout is %v: must be positive", o.timeout)
	case o.set.Changed("from"):
		replayer, err := o.from.Replayer(c)
		if err != nil {
			return err
		}
		defer replayer.Close()
		s.backup = &replay.Source{Replayer: replayer, Timeline: o.timeline, TempDir: o.tempDir}
	case o.set.Changed("timeline"), o.set.Changed("encryption-key-file"):
		return command.BadInput("--timeline and --encryption-key-file need --from")
	}
	return o.use(ctx, s, needsCluster, use)
}

// use is the rest of open, for a session that has its backup if there is one.
func (o *options) use(ctx context.Context, s session, needsCluster bool, use func(session) error) error {
	if s.backup == nil || needsCluster {
		client, err := o.connection.Connect(ctx, s.Logger)
		if err != nil {
			return err
		}
		defer client.Close() //nolint:errcheck // the command's work is done
		if err := client.Check(ctx, o.timeout); err != nil {
			return err
		}
		s.client = client
		s.cluster = client.History(s.Logger, o.timeout)
		defer s.noteLag()
	}
	err := use(s)
	if err == nil && s.cluster != nil && s.cluster.Behind() {
		return command.Partial("the result may lack the latest changes: run the command on the primary")
	}
	if errors.Is(err, archive.ErrEmpty) {
		return fmt.Errorf("--from is %q: %w", o.set.Lookup("from").Value, err)
	}
	return advise(err)
}

// source returns the cluster, or the history.Timeline of the backup that has a point.
func (s session) source(ctx context.Context, at history.When) (history.Source, error) {
	if s.backup == nil {
		return s.cluster, nil
	}
	return s.backup.Open(ctx, at)
}

// prove returns an error unless a point of a source belongs to the cluster's history.
func (s session) prove(ctx context.Context, source history.Source, keys api.Range, at history.Point) error {
	if timeline, ok := source.(history.Timeline); ok {
		return s.cluster.ProvePoint(ctx, timeline, keys, at)
	}
	return nil
}

// noteLag says if the cluster that was read may lack changes, because it is fenced or copies another one.
func (s session) noteLag() {
	switch copied := s.cluster.Copy(); {
	case s.cluster.Fenced():
		fmt.Fprintln(s.Stderr, "This cluster is fenced, so it lacks any changes that were made on the new primary.")
	case !copied.GetActive():
	case copied.LagMs == nil:
		fmt.Fprintln(s.Stderr, "This cluster is still copying another one, and its lag is unknown. It may lack changes.")
	default:
		lag := time.Duration(copied.GetLagMs()) * time.Millisecond
		fmt.Fprintf(s.Stderr, "This standby is %.1f s behind its primary, and may lack the changes within that lag.\n",
			lag.Seconds())
	}
}

// explainRevision prints the time of a point that is a revision, if that is known, because 10 may be a mistyped
// 10m. It ignores errors, which the command's own reads report.
func (s session) explainRevision(ctx context.Context, at history.When, keys api.Range) {
	if at.Revision == 0 {
		return
	}
	source, err := s.source(ctx, at)
	if err != nil {
		return
	}
	// The user may not be allowed to read all keys, so the selected ones come first.
	for _, keys := range []api.Range{keys, history.Prefix("")} {
		q := history.Query{Keys: keys, Since: at.Revision - 1, Until: at.Revision, Limit: 1, NeedsTimes: true}
		for change, err := range source.Changes(ctx, q) {
			if err == nil && !change.Time.At.IsZero() {
				fmt.Fprintf(s.Stderr, "Revision %d was written at %s.\n", at.Revision, history.FormatTime(change.Time.At))
			}
			return
		}
	}
}

// view calls use with the state at a point and its source, and says what a time was understood to mean.
func (s session) view(
	ctx context.Context, at history.When, keys api.Range, use func(history.Source, history.State) error,
) error {
	if at.Yesterday {
		fmt.Fprintln(s.Stderr, "That time of day is still ahead today, so it means yesterday.")
	}
	source, err := s.source(ctx, at)
	if err != nil {
		return err
	}
	return source.View(ctx, at, keys, func(state history.State) error {
		if text := state.Point().Explain(); text != "" {
			fmt.Fprintln(s.Stderr, text)
		}
		return use(source, state)
	})
}

// advise adds the remedy to an error.
func advise(err error) error {
	if cut, ok := errors.AsType[*history.CutError](err); ok {
		return fmt.Errorf("%w; %s", err, remedy(cut))
	}
	if foreign, ok := errors.AsType[*history.ForeignError](err); ok {
		return fmt.Errorf(`nothing was changed: %w; to copy keys from it all the same, `+
			`use "holdfast backup restore --prefix"`, foreign)
	}
	if gap, ok := errors.AsType[*history.GapError](err); ok {
		return fmt.Errorf("nothing was changed: %w; to restore them all the same, pass a key or --prefix with "+
			"--since %d in place of the revision, which also reverts every later change there", gap, gap.Revision-1)
	}
	if _, ok := errors.AsType[*history.UnplacedError](err); ok {
		return fmt.Errorf(`%w; choose a revision with "holdfast history" and pass it instead`, err)
	}
	if half, ok := errors.AsType[*history.HalfMoveError](err); ok {
		if half.From == nil {
			return fmt.Errorf("nothing was changed: %w; undo it as a user who may write both sides", half)
		}
		return fmt.Errorf(`nothing was changed: %w; take it back with "holdfast undo %s", without --prefix`,
			half, half.Revisions)
	}
	switch {
	case errors.Is(err, history.ErrSpool):
		return fmt.Errorf("%w; choose another --temp-dir", err)
	case denied(err):
		return fmt.Errorf("%w; name only keys that this user has permission for, with a key or --prefix", plain(err))
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted")
	}
	return plain(err)
}

func remedy(cut *history.CutError) string {
	if cut.Timeline != 0 {
		return `"holdfast backup list" shows whether another --timeline has older revisions`
	}
	return "a backup can have older revisions: pass it with --from"
}

func denied(err error) bool { return errors.Is(err, rpctypes.ErrGRPCPermissionDenied) }

// plain removes gRPC's wrapping from the text of an error that a call returned.
func plain(err error) error {
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok { // a wrapped status has text of its own
		return cluster.Cause(err)
	}
	return err
}
