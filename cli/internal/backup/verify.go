package backup

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// verdict is the output of "backup verify -w json".
type verdict struct {
	// Intact is set if the command exits with 0. Problems has its errors.
	Intact   bool            `json:"intact"`
	Problems []string        `json:"problems"`
	Ranges   []verifiedRange `json:"ranges"`
	// Cluster is null unless the backup was compared with one.
	Cluster *comparison `json:"cluster"`
}

type verifiedRange struct {
	Timeline      uint32 `json:"timeline"`
	FirstRevision int64  `json:"first_revision"`
	LastRevision  int64  `json:"last_revision"`
	Segments      int    `json:"segments"`
	Compared      int    `json:"matching_snapshots"`
	Keys          int    `json:"keys"`
	Hash          string `json:"hash"`
}

type comparison struct {
	SameHash     bool    `json:"same_hash"`
	LagRevisions int64   `json:"lag_revisions"`
	LagSeconds   float64 `json:"lag_seconds"`
}

func declareVerify(f *pflag.FlagSet) connect.Action {
	from, cluster, tempDir := DeclareLocation(f, "from"), connect.Declare(f, ""), declareTempDir(f)
	f.Lookup("endpoints").Usage = "Client URLs of a cluster with which to compare the end of the backup. Fails if the backup has stopped. Optional."
	format := connect.DeclareFormat(f, "simple", "Output format.")
	return func(ctx context.Context, c connect.Console) error {
		replayer, err := from.Replayer(c)
		if err != nil {
			return err
		}
		report, err := replayer.Verify(ctx, *tempDir)
		if err != nil {
			return err
		}
		stdout := c.Stdout
		if format.IsJSON() {
			c.Stdout = io.Discard
		}
		result := verdict{Problems: []string{}, Ranges: []verifiedRange{}}
		for _, v := range report.Ranges {
			r := verifiedRange{
				Timeline: v.Timeline, FirstRevision: v.FirstRevision, LastRevision: v.LastRevision,
				Segments: v.Segments, Compared: v.Compared, Keys: v.Keys, Hash: fmt.Sprintf("%016x", v.Hash),
			}
			result.Ranges = append(result.Ranges, r)
			fmt.Fprintf(c.Stdout,
				"Timeline %d, revisions %d-%d: %d segments replayed, %d later snapshots match, %d keys, hash %s.\n",
				r.Timeline, r.FirstRevision, r.LastRevision, r.Segments, r.Compared, r.Keys, r.Hash)
		}
		var compared error
		if len(cluster.Endpoints) > 0 && len(report.Ranges) > 0 {
			result.Cluster, compared = compare(ctx, c, replayer, cluster, report.Ranges[len(report.Ranges)-1])
		}
		if format.IsJSON() {
			if err := result.write(stdout, append(report.Problems, compared)); err != nil {
				return err
			}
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

// write completes the verdict with the problems that are not nil, and prints it.
func (v verdict) write(w io.Writer, problems []error) error {
	for _, problem := range problems {
		if problem != nil {
			v.Problems = append(v.Problems, problem.Error())
		}
	}
	v.Intact = len(v.Problems) == 0
	return command.WriteJSON(w, v)
}

func compare(ctx context.Context, c connect.Console, replayer *replay.Replayer, cluster *connect.Flags,
	last replay.Verified,
) (_ *comparison, err error) {
	client, err := cluster.Connect(ctx, c.Logger)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	if err := client.Check(ctx, 0); err != nil {
		return nil, err
	}
	newerAuth, differs := replayer.Compare(ctx, client, last)
	onlyKeys := errors.Is(differs, replay.ErrOnlyKeys)
	if differs == nil || onlyKeys {
		fmt.Fprintf(c.Stdout, "The cluster has the same hash at revision %d.\n", last.LastRevision)
	}
	lag, err := replayer.Lag(ctx, client, newerAuth)
	result := &comparison{
		SameHash: differs == nil || onlyKeys, LagRevisions: lag.Revisions, LagSeconds: lag.Age.Seconds(),
	}
	switch {
	case err != nil && onlyKeys: // the result is worse than partial
		return result, err
	case err == nil && result.SameHash:
		_, err = fmt.Fprintf(c.Stdout, "The backup is %s.\n", lag)
	}
	return result, errors.Join(differs, err)
}
