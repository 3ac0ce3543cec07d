package history

import (
	"bufio"
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/data/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const diffDetails = `Shows how a key, a prefix or all keys differ between then and now, as a unified diff. JSON is indented, and
Kubernetes objects are decoded. Exits with 0 if nothing differs, 1 if something does, and 2 after an error.

  holdfast diff --prefix /app/ --since 10m
  holdfast diff /app/config --since 41 --until 42`

// The exit codes of diff(1).
const (
	exitDiffers = 1
	exitTrouble = 2
)

var errDiffers = command.ExitError{Code: exitDiffers}

type diffCommand struct {
	*options

	showSecrets bool
}

func declareDiff(f *pflag.FlagSet) connect.Action {
	d := &diffCommand{options: declareOptions(f, "Compare the state at `WHEN`. Required.")}
	f.String("until", "", "Compare it with the state at `WHEN` instead of the current one.")
	f.BoolVar(&d.showSecrets, "show-secrets", false, "Show the contents of Kubernetes Secrets.")
	return d.run
}

func (d *diffCommand) run(ctx context.Context, c connect.Console) error {
	keys, keysErr := d.keys(c.Args)
	since, sinceErr := d.when("since")
	until, untilErr := d.when("until")
	if err := cmp.Or(keysErr, sinceErr, untilErr); err != nil {
		return err
	} else if !d.set.Changed("since") {
		return command.BadInput("--since is required: pass %s", history.WhenForms)
	}
	withPresent := until == history.When{}
	return d.open(ctx, c, withPresent, func(s session) error {
		later := s
		if withPresent {
			later.backup = nil
		}
		s.explainRevision(ctx, since, keys)
		return s.view(ctx, since, keys, func(source history.Source, then history.State) error {
			return later.view(ctx, until, keys, func(laterSource history.Source, now history.State) error {
				if !withPresent && now.Point().Revision < then.Point().Revision {
					return errUntilBeforeSince
				}
				if withPresent {
					if err := s.prove(ctx, source, keys, then.Point()); err != nil {
						fmt.Fprintf(c.Stderr, "Warning: %v.\n", plain(err))
					}
				}
				found, err := d.write(ctx, c, then, now)
				if err != nil || found {
					return err
				}
				return d.checkSelection(ctx, c, laterSource, keys)
			})
		})
	})
}

// write prints the differences, and reports whether either state has a key.
func (d *diffCommand) write(ctx context.Context, c connect.Console, then, now history.State,
) (found bool, result error) {
	out := bufio.NewWriter(c.Stdout)
	patch := patchWriter{out: out, colour: c.Colour, showSecrets: d.showSecrets, then: then.Point().Revision, now: now.Point().Revision}
	for difference, err := range history.Compare(then.Scan(ctx), now.Scan(ctx)) {
		found = true
		if err == nil && !difference.None() {
			result, err = errDiffers, patch.write(difference)
		}
		if err != nil {
			return found, cmp.Or(err, out.Flush())
		}
	}
	return found, cmp.Or(out.Flush(), result)
}
