package history

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/keyfile"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const exportDetails = `Prints the keys of a prefix at one revision, as a sorted mapping that "holdfast import" reads.
It skips keys with a lease, such as locks, unless you pass --include-leased. Exits with 4 if it skipped keys,
except with --exclude-leased. It fails and prints nothing if there is no key to export.

  holdfast export --prefix /app/ > app.yaml
  holdfast export --prefix /staging/ --strip-prefix | holdfast import - --add-prefix /production/ --yes
  holdfast export --prefix /app/ --at 14:05 -w json > app.json`

type exportCommand struct {
	*options
	*leaseFlags

	stripPrefix, allowEmpty bool
	format                  *connect.Format
}

func declareExport(f *pflag.FlagSet) connect.Action {
	e := &exportCommand{options: declareOptions(f, "at", "Export the state at `WHEN` instead of the current one.")}
	e.leaseFlags = declareLeases(f, "Also export keys that have a lease, and mark them so that no import creates them.")
	f.BoolVar(&e.stripPrefix, "strip-prefix", false, "Print the keys without --prefix, for import --add-prefix.")
	f.BoolVar(&e.allowEmpty, "allow-empty", false, "Print {} instead of failing if there is no key to export.")
	e.format = connect.DeclareFormat(f, "yaml", "Output format.")
	return e.run
}

func (e *exportCommand) run(ctx context.Context, c connect.Console) error {
	at, err := e.when("at")
	if err := cmp.Or(err, e.checkLeases()); err != nil {
		return err
	} else if !e.set.Changed("prefix") {
		return command.BadInput(`--prefix is required; --prefix "" exports all keys`)
	}
	return e.open(ctx, c, false, func(s session) error {
		keys := history.Prefix(e.prefix)
		s.explainRevision(ctx, at, keys)
		return s.view(ctx, at, keys, func(_ history.Source, state history.State) error {
			return e.export(ctx, c, state)
		})
	})
}

func (e *exportCommand) export(ctx context.Context, c connect.Console, state history.State) error {
	file := keyfile.NewWriter(c.Stdout, e.format.IsJSON())
	leased, err := e.write(ctx, c, state, file)
	if err != nil {
		return err
	}
	if file.Keys == 0 && !e.allowEmpty { // an import of that file with --delete-extra would empty its prefix
		reason := "check --prefix"
		if len(leased) > 0 {
			reason = fmt.Sprintf("it has only %s with a lease", count(int64(len(leased)), "key"))
		}
		return fmt.Errorf("%w %s: %s; if an empty file is what you want, add --allow-empty",
			history.ErrNoMatch, showKey([]byte(e.prefix)), reason)
	}
	if err := file.Finish(); err != nil {
		return err
	}
	if e.excludeLeased && len(leased) > 0 {
		fmt.Fprintf(c.Stderr, "Left out %s with a lease.\n", count(int64(len(leased)), "key"))
		leased = nil
	}
	for _, key := range leased {
		fmt.Fprintf(c.Stderr, "  skip     %s (it has a lease)\n", key)
	}
	fmt.Fprintf(c.Stderr, "Exported %s under %s at revision %d.\n",
		count(file.Keys, "key"), showKey([]byte(e.prefix)), state.Point().Revision)
	if file.Bytes > keyfile.BytesMax {
		fmt.Fprintf(c.Stderr, "Warning: \"holdfast import\" will refuse it, because %v.\n", keyfile.ErrTooLarge)
	}
	if len(leased) > 0 {
		return command.Partial("the export skipped %s with a lease; pass --exclude-leased or --include-leased",
			count(int64(len(leased)), "key"))
	}
	return nil
}

// write adds the keys to the file, and returns the names of the keys that it has skipped.
func (e *exportCommand) write(ctx context.Context, c connect.Console, state history.State, file *keyfile.Writer,
) (leased []string, _ error) {
	const quietKeys = 5000 // fewer are exported too quickly for a progress bar
	reporter := c.Reporter
	total, err := history.Count(ctx, state)
	if err != nil {
		return nil, err
	} else if total >= 0 && total < quietKeys || progress.IsTerminal(c.Stdout) {
		reporter = nil
	}
	task := reporter.StartKeys("exporting", max(total, 0))
	defer task.End()
	for kv, err := range state.Scan(ctx) {
		if err != nil {
			return nil, err
		}
		task.Add(1)
		key := kv.GetKey()
		if e.stripPrefix {
			key = key[len(e.prefix):]
		}
		if kv.GetLease() != 0 && !e.includeLeased {
			leased = append(leased, showKey(kv.GetKey()))
		} else if err := file.Add(key, kv.GetValue(), kv.GetLease() != 0); err != nil {
			return nil, err
		}
	}
	return leased, nil
}
