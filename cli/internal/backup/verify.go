package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/process/command"
)

func declareVerify(f *pflag.FlagSet) connect.Action {
	from, cluster, tempDir := DeclareLocation(f, "from"), connect.Declare(f, ""), declareTempDir(f)
	f.Lookup("endpoints").Usage = "Client URLs of a cluster with which to compare the end of the backup. Fails if the backup has stopped. Optional."
	return func(ctx context.Context, c connect.Console) error {
		replayer, err := from.Replayer(c)
		if err != nil {
			return err
		}
		report, err := replayer.Verify(ctx, *tempDir)
		if err != nil {
			return err
		}
		for _, v := range report.Ranges {
			fmt.Fprintf(c.Stdout, "Timeline %d, revisions %d-%d: %d segments replayed, %d later snapshots match, %d keys, hash %016x.\n",
				v.Timeline, v.FirstRevision, v.LastRevision, v.Segments, v.Compared, v.Keys, v.Hash)
		}
		var compared error
		if len(cluster.Endpoints) > 0 && len(report.Ranges) > 0 {
			compared = compare(ctx, c, replayer, cluster, report.Ranges[len(report.Ranges)-1])
		}
		switch problems := errors.Join(report.Problems...); {
		case problems == nil && errors.Is(compared, replay.ErrOnlyKeys):
			return command.Partial("%v", compared)
		case problems != nil || compared != nil:
			return errors.Join(problems, compared)
		}
		_, err = fmt.Fprintln(c.Stdout, "The backup is intact.")
		return err
	}
}

func compare(ctx context.Context, c connect.Console, replayer *replay.Replayer, cluster *connect.Flags,
	last replay.Verified,
) (err error) {
	client, err := cluster.Connect(ctx, c.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if err := client.Check(ctx, 0); err != nil {
		return err
	}
	newerAuth, differs := replayer.Compare(ctx, client, last)
	onlyKeys := errors.Is(differs, replay.ErrOnlyKeys)
	if differs == nil || onlyKeys {
		fmt.Fprintf(c.Stdout, "The cluster has the same hash at revision %d.\n", last.LastRevision)
	}
	lag, err := replayer.Lag(ctx, client, newerAuth)
	switch {
	case err != nil && onlyKeys: // the result is worse than partial
		return err
	case err == nil && (differs == nil || onlyKeys):
		_, err = fmt.Fprintf(c.Stdout, "The backup is %s.\n", lag)
	}
	return errors.Join(differs, err)
}
