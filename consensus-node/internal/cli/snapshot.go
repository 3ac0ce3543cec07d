// Package cli implements the offline commands: snapshot restore, status and export, log dump and
// migrate data-dir.
package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// snapshotCommands returns the commands that take one snapshot file.
func snapshotCommands() []command.Command {
	verb := func(name, flags, summary string, declare func(*pflag.FlagSet) command.Run) command.Command {
		return command.Command{
			Name: name, Argument: "FILE", Required: "the snapshot file", Usage: "FILE " + flags, Summary: summary,
			Declare: declare,
		}
	}
	return []command.Command{
		verb("restore", "--data-dir DIR [flags]",
			"Create a member's data directory from a snapshot of Holdfast or etcd.", declareRestore),
		verb("status", "[flags]", "Print the hash, revision, key count and size of a snapshot.", declareStatus),
		verb("export", "--output FILE",
			"Write an uncompressed copy of a snapshot, which etcd and earlier releases can restore.", declareExport),
	}
}

// restoreFlags are the flags of snapshot restore.
type restoreFlags struct {
	name, dataDir, walDir, cluster, token string
	peers                                 *config.URLs
	source                                sourceFlags
	markCompacted                         bool
	bump, mapBytes                        uint64
	quotaBytes                            int64
}

func declareRestore(f *pflag.FlagSet) command.Run {
	r := &restoreFlags{peers: config.NewURLs(config.Advertise, bootstrap.DefaultPeerURL)}
	f.StringVar(&r.name, "name", bootstrap.DefaultName, "Human-readable name of this member.")
	f.StringVar(&r.dataDir, "data-dir", "", "Path to the data directory to create (default \"${name}.holdfast\").")
	f.StringVar(&r.walDir, "wal-dir", "", "Directory in which to create the Raft log (default \"${data-dir}/member/log\").")
	f.StringVar(&r.cluster, "initial-cluster", bootstrap.DefaultName+"="+bootstrap.DefaultPeerURL, "Members of the new cluster, name=url,....")
	f.StringVar(&r.token, "initial-cluster-token", bootstrap.DefaultToken, "Token of the new cluster.")
	f.Var(r.peers, "initial-advertise-peer-urls", "Peer URLs to advertise to the other members.")
	r.source.declare(f)
	f.Uint64Var(&r.bump, "bump-revision", restore.DefaultBump,
		"Amount to add to the revision, which is then compacted so that watchers list their keys "+
			"again (0: keep the history).")
	f.BoolVar(&r.markCompacted, "mark-compacted", true, "Accepted as in etcdutl; a bumped revision is always compacted.")
	f.Int64Var(&r.quotaBytes, "quota-backend-bytes", 0, "Quota of the new cluster. The restore is refused if the database would exceed it (0: not checked).")
	f.Uint64Var(&r.mapBytes, "initial-memory-map-size", 0, "Address space in bytes to map for the new database (default: as needed).")
	command.Mark(f, command.LocalPath, "data-dir", "wal-dir")
	file := f.String("config-file", "",
		"Configuration `file` of the member, which supplies the flags that are not given.")
	return func(ctx context.Context, in command.Input) error {
		if f.Changed("config-file") {
			if err := r.readConfig(in, *file); err != nil {
				return err
			}
		}
		return r.run(ctx, in.Args[0], in.Stderr)
	}
}

// readConfig completes the flags that describe the member from its configuration file.
func (r *restoreFlags) readConfig(in command.Input, file string) error {
	if file == "" {
		return command.BadInput("--config-file is empty")
	}
	member, err := in.ReadServerConfig(file)
	if err != nil {
		return err
	}
	for _, name := range []string{
		"name", "data-dir", "wal-dir", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls",
		"quota-backend-bytes",
	} {
		if member.Changed(name) && !in.Flags.Changed(name) {
			if err := in.Flags.Set(name, member.Lookup(name).Value.String()); err != nil {
				return err
			}
		}
	}
	if !in.Flags.Changed("initial-cluster") {
		r.cluster = "" // as for the server, the member is then the only one
	}
	discovers := func(flag string) bool { return member.Changed(flag) && member.Lookup(flag).Value.String() != "" }
	unlisted := r.cluster == "" || r.cluster == bootstrap.DefaultCluster
	if unlisted && (discovers("discovery-srv") || discovers("discovery-endpoints")) {
		return command.BadInput("%s does not list the members, so each would become a cluster of its own: "+
			"add --initial-cluster", file)
	}
	return nil
}

// sourceFlags are the flags for a member's database in place of a snapshot.
type sourceFlags struct {
	skipHash bool
	walDir   string
}

func (s *sourceFlags) declare(f *pflag.FlagSet) {
	f.BoolVar(&s.skipHash, "skip-hash-check", false,
		"Accept a file without a hash, such as member/snap/db of a stopped member. "+
			"The writes in the log beside it are added.")
	f.StringVar(&s.walDir, "from-wal-dir", "", "Raft log of that member, if it ran with --wal-dir.")
	command.Mark(f, command.LocalPath, "from-wal-dir")
}

// plan validates the flags as etcdutl does, by the rules for a server's first start.
func (r *restoreFlags) plan(ctx context.Context, file string) (restore.Plan, error) {
	switch {
	case r.bump > 0 && !r.markCompacted:
		return restore.Plan{}, failure.New(failure.Config, "--mark-compacted=false needs --bump-revision 0")
	case r.bump > math.MaxInt64:
		return restore.Plan{}, failure.New(failure.Config, "--bump-revision is larger than any revision can be")
	case r.mapBytes > math.MaxInt64:
		return restore.Plan{}, failure.New(failure.Config, "--initial-memory-map-size is larger than any address space")
	}
	// The data of an etcd that has run does not count, because a restore beside it is one way to migrate.
	if other := (datadir.Dir{Path: r.name + ".etcd"}); r.dataDir == "" && (other.HasMember() || other.HasRun()) {
		return restore.Plan{}, failure.New(failure.Config, fmt.Sprintf("--data-dir is not set, and %s holds a member: "+
			"choose another --data-dir, or stop the member, move its data elsewhere and set --data-dir %[1]s",
			logging.ShellWord(other.Path)))
	}
	flags := bootstrap.Flags{Name: r.name, Dir: datadir.Dir{Path: cmp.Or(r.dataDir, r.name+".holdfast")}, Cluster: r.cluster, Token: r.token, PeerURLs: r.peers}
	if err := flags.Finish(ctx); err != nil {
		return restore.Plan{}, err
	}
	m, err := flags.Member()
	if err != nil {
		return restore.Plan{}, err
	}
	self, err := m.Self()
	if err != nil {
		return restore.Plan{}, err
	}
	return restore.Plan{
		Snapshot: file, SnapshotLog: r.source.walDir, SkipHash: r.source.skipHash,
		Dir: flags.Dir.Path, LogDir: r.walDir, Members: m.Initial, Self: self.ID,
		BumpRevision: r.bump, QuotaBytes: r.quotaBytes, MapBytes: int(r.mapBytes),
	}, nil
}

func (r *restoreFlags) run(ctx context.Context, file string, stderr io.Writer) error {
	plan, err := r.plan(ctx, file)
	if err != nil {
		return err
	}
	logger := logging.New(stderr, slog.LevelInfo, "")
	logger.Info("restoring snapshot", "path", plan.Snapshot, "data_dir", plan.Dir)
	result, err := restore.Run(ctx, plan)
	if err != nil {
		return err
	}
	logLosses(logger, result.Losses)
	if plan.QuotaBytes == 0 && result.QuotaNeeded > quota.DefaultBytes {
		logger.Warn("the database exceeds the default quota: start the members with a higher --quota-backend-bytes", "quota_needed_bytes", result.QuotaNeeded)
	}
	logger.Info("restored snapshot", "path", plan.Snapshot, "data_dir", plan.Dir,
		"cluster_id", fmt.Sprintf("%x", result.ClusterID), "member_id", fmt.Sprintf("%x", result.MemberID),
		"revision", result.Revision, "compact_revision", result.CompactRevision, "keys", result.Keys, "leases", result.Leases,
		"quota_needed_bytes", result.QuotaNeeded)
	return partial(plan.Dir, result.Losses)
}

// partial returns the error for an output that is usable, but lacks writes that the member's log had.
func partial(output string, losses restore.Losses) error {
	if !losses.IncompleteLog {
		return nil
	}
	return command.Partial(
		"%s lacks the writes after revision %d, because the member's log is damaged or has a gap there: "+
			"use it only if no other member, snapshot or backup has them", output, losses.LastRevision)
}

// logLosses warns about a missing log, and names each damaged value that was replaced with a deletion.
func logLosses(logger *slog.Logger, losses restore.Losses) {
	if losses.NoLog {
		logger.Warn("a database without its member's log lacks the writes that were only in that log")
	}
	for _, v := range losses.Lost {
		message := "a damaged value was lost, and its key is deleted"
		if !v.Latest {
			message = "a damaged earlier value was lost, and its key keeps the later changes"
		}
		logger.Warn(message, "key", v.Key, "revision", v.Revision.Main)
	}
}

func declareStatus(f *pflag.FlagSet) command.Run {
	format := f.StringP("write-out", "w", "simple", "Output format: simple, json, fields or table.")
	command.IgnoresEtcdctlFormat(f) // as etcdutl does
	return func(_ context.Context, in command.Input) error {
		return snapshotStatus(in.Args[0], *format, in.Stdout)
	}
}

func snapshotStatus(file, format string, stdout io.Writer) error {
	write, ok := map[string]func(io.Writer, restore.Status) error{
		"simple": writeSimple, "json": writeJSON, "fields": writeFields, "table": writeTable,
	}[format]
	if !ok {
		return failure.New(failure.Config, fmt.Sprintf("--write-out %q is not supported: use simple, json, fields or table", format))
	}
	status, err := restore.ReadStatus(file)
	if err != nil {
		return err
	}
	return write(stdout, status)
}

func writeSimple(w io.Writer, s restore.Status) error {
	_, err := fmt.Fprintf(w, "%x, %d, %d, %s, %s\n", s.Hash, s.Revision, s.TotalKey,
		humanize.Bytes(uint64(s.TotalSize)), s.Version)
	return err
}

func writeJSON(w io.Writer, s restore.Status) error { return json.NewEncoder(w).Encode(s) }

func writeFields(w io.Writer, s restore.Status) error {
	_, err := fmt.Fprintf(w, "\"Hash\" : %d\n\"Revision\" : %d\n\"Keys\" : %d\n\"Size\" : %d\n\"Version\" : %s\n",
		s.Hash, s.Revision, s.TotalKey, s.TotalSize, s.Version)
	return err
}

// writeTable draws etcdutl's table, with centered titles and right-aligned values.
func writeTable(w io.Writer, s restore.Status) error {
	titles := []string{"HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"}
	values := []string{
		fmt.Sprintf("%x", s.Hash), strconv.FormatInt(s.Revision, 10), strconv.Itoa(s.TotalKey),
		humanize.Bytes(uint64(s.TotalSize)), s.Version,
	}
	var lines, heads, cells []string
	for i, title := range titles {
		width := max(len(title), len(values[i]))
		left := (width - len(title)) / 2 //nolint:mnd // half on each side
		lines = append(lines, strings.Repeat("─", width+len("  ")))
		heads = append(heads, fmt.Sprintf(" %-*s ", width, strings.Repeat(" ", left)+title))
		cells = append(cells, fmt.Sprintf(" %*s ", width, values[i]))
	}
	_, err := fmt.Fprintf(w, "┌%s┐\n│%s│\n├%s┤\n│%s│\n└%s┘\n", strings.Join(lines, "┬"), strings.Join(heads, "│"),
		strings.Join(lines, "┼"), strings.Join(cells, "│"), strings.Join(lines, "┴"))
	return err
}
