package history

import (
	"bufio"
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/cluster/history"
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
	format      *connect.Format
}

func declareDiff(f *pflag.FlagSet) connect.Action {
	d := &diffCommand{options: declareOptions(f, "since", "Compare the state at `WHEN`. Required.")}
	f.String("until", "", "Compare it with the state at `WHEN` instead of the current one.")
	f.BoolVar(&d.showSecrets, "show-secrets", false, "Show the contents of Kubernetes Secrets.")
	d.format = connect.DeclareFormat(f, "simple", "Output format. json has the keys and values in base64.")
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
	since, until := then.Point().Revision, now.Point().Revision
	write := patchWriter{out: out, colour: c.Colour, showSecrets: d.showSecrets, then: since, now: until}.write
	list := &jsonList{out: out, name: "keys"}
	if d.format.IsJSON() {
		write = func(difference history.Difference) error { return list.add(d.forJSON(difference)) }
	}
	for difference, err := range history.Compare(then.Scan(ctx), now.Scan(ctx)) {
		found = true
		if err == nil && !difference.None() {
			result, err = errDiffers, write(difference)
		}
		if err != nil {
			return found, cmp.Or(err, out.Flush())
		}
	}
	if d.format.IsJSON() {
		list.end(fmt.Sprintf(`"since_revision":%d,"until_revision":%d`, since, until))
	}
	return found, cmp.Or(out.Flush(), result)
}

// jsonDifference is a key in the output. Then or Now is null if the key does not exist in that state.
type jsonDifference struct {
	Key  []byte     `json:"key"`
	Then *jsonValue `json:"then"`
	Now  *jsonValue `json:"now"`
}

type jsonValue struct {
	// Value is null for a Secret that is hidden.
	Value []byte `json:"value"`
	// Lease is in hexadecimal, as ctl takes it, because many JSON readers round large numbers.
	Lease string `json:"lease,omitempty"`
}

func (d *diffCommand) forJSON(difference history.Difference) jsonDifference {
	hidden := !d.showSecrets && (isSecret(difference.Then) || isSecret(difference.Now))
	side := func(kv *mvccpb.KeyValue) *jsonValue {
		if kv == nil {
			return nil
		}
		v := &jsonValue{}
		if !hidden {
			v.Value = append([]byte{}, kv.GetValue()...)
		}
		if kv.GetLease() != 0 {
			v.Lease = fmt.Sprintf("%x", kv.GetLease())
		}
		return v
	}
	return jsonDifference{Key: difference.Key(), Then: side(difference.Then), Now: side(difference.Now)}
}
