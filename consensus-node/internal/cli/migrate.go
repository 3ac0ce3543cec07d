package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcddir"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

type migrateFlags struct {
	etcddir.Migration
	inPlace bool
}

func declareMigrate(f *pflag.FlagSet) command.Run {
	m := &migrateFlags{}
	f.StringVar(&m.From, "from", "", "Data directory of a stopped etcd member. Only --in-place changes it.")
	f.BoolVar(&m.inPlace, "in-place", false, "Convert --from itself, and keep etcd's files in its folder etcd-original.")
	f.StringVar(&m.FromWAL, "from-wal-dir", "", "WAL directory of that member, if it ran with --wal-dir.")
	f.StringVar(&m.To, "data-dir", "", "Path to the data directory to create.")
	f.StringVar(&m.ToWAL, "wal-dir", "", "Directory in which to create the Raft log (default \"${data-dir}/member/log\").")
	f.BoolVar(&m.DiscardV2Keys, "discard-v2-keys", false, "Convert even if etcd 3.4 or 3.5 has keys of its v2 API, which are not copied.")
	command.Mark(f, command.LocalPath, "from-wal-dir", "data-dir", "wal-dir")
	return m.run
}

func (m *migrateFlags) run(ctx context.Context, in command.Input) error {
	if m.From == "" {
		return failure.New(failure.Config, "--from is empty: set it to the data directory of a stopped etcd member")
	}
	log := logging.New(in.Stderr, slog.LevelInfo, "")
	if m.inPlace {
		return convertInPlace(ctx, m.Migration, log)
	}
	return convertCopy(ctx, m.Migration, log)
}

func convertInPlace(ctx context.Context, m etcddir.Migration, log *slog.Logger) error {
	if m.To != "" {
		return failure.New(failure.Config, "--in-place and --data-dir exclude each other: remove one of them")
	}
	if m.FromWAL != "" || m.ToWAL != "" {
		return failure.New(failure.Config, "--in-place cannot convert a separate WAL directory: use --data-dir instead")
	}
	result, err := etcddir.Replace(ctx, m.From, m.DiscardV2Keys)
	if errors.Is(err, etcddir.ErrConverted) {
		log.Info("the data directory already belongs to Holdfast", "data_dir", m.From)
		return nil
	}
	if err != nil {
		return err
	}
	logConverted(log, m.From, m.From, result)
	log.Info("kept etcd's files: delete them once the cluster works", "path", etcddir.OriginalOf(m.From))
	return nil
}

func convertCopy(ctx context.Context, m etcddir.Migration, log *slog.Logger) error {
	if m.To == "" {
		return failure.New(failure.Config, "--data-dir is empty: set it to the data directory to create, or add --in-place")
	}
	result, err := etcddir.Migrate(ctx, m)
	if err != nil {
		return err
	}
	logConverted(log, m.From, m.To, result)
	log.Warn("etcd can still start on the old directory and serve outdated data, as it does after kubeadm upgrade: "+
		"move that directory away, or convert it with --in-place instead", "path", m.From)
	return nil
}

func logConverted(log *slog.Logger, from, to string, result etcddir.Result) {
	log.Info("converted etcd's data directory", "from", from, "data_dir", to,
		"cluster_id", fmt.Sprintf("%x", result.ClusterID), "member_id", fmt.Sprintf("%x", result.MemberID),
		"revision", result.Revision, "compact_revision", result.CompactRevision, "keys", result.Keys, "leases", result.Leases,
		"applied_wal_entries", result.Applied, "uncommitted_wal_entries", result.Uncommitted, "discarded_v2_keys", result.DiscardedV2Keys)
}
