package history

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const diffDetails = `Shows how a key, a prefix or all keys differ between then and now, as a unified diff. JSON is indented, and
Kubernetes objects are decoded. Exits with 0 if nothing differs, 1 if something does, and 2 after an error.
With --file, it shows what "holdfast import" with the same flags would change. That needs only permission to read.

  holdfast diff --prefix /app/ --since 10m
  holdfast diff /app/config --since 41 --until 42
  holdfast diff --file app.yaml --prefix /app/ --delete-extra`

// The exit codes of diff(1).
const (
	exitDiffers = 1
	exitTrouble = 2
)

var errDiffers = command.ExitError{Code: exitDiffers}

type diffCommand struct {
	*options
	*fileFlags
	*leaseFlags

	file        string
	showSecrets bool
	format      *connect.Format
}

func declareDiff(f *pflag.FlagSet) connect.Action {
	d := &diffCommand{options: declareOptions(f, "since", "Compare the state at `WHEN`. Required without --file.")}
	f.String("until", "", "Compare it with the state at `WHEN` instead of the current one.")
	f.StringVar(&d.file, "file", "", "Compare the cluster with this `file`, or with standard input for \"-\".")
	d.fileFlags = declareFile(f)
	d.leaseFlags = declareLeases(f, "With --file, compare keys with a lease too. That is the default.")
	command.OnlyWith(f, "add-prefix", "file")
	f.BoolVar(&d.showSecrets, "show-secrets", false, "Show the contents of Kubernetes Secrets.")
	d.format = connect.DeclareFormat(f, "simple", "Output format. json has the keys and values in base64.")
	return d.run
}

func (d *diffCommand) run(ctx context.Context, c connect.Console) error {
	if d.set.Changed("file") {
		return d.compareFile(ctx, c)
	}
	for _, name := range onlyWithFile {
		if d.set.Changed(name) {
			return command.BadInput("--%s needs --file", name)
		}
	}
	keys, keysErr := d.keys(c.Args)
	since, sinceErr := d.when("since")
	until, untilErr := d.when("until")
	if err := cmp.Or(keysErr, sinceErr, untilErr); err != nil {
		return err
	} else if !d.set.Changed("since") {
		return command.BadInput("--since is required without --file: pass %s", history.WhenForms)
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
func (d *diffCommand) write(ctx context.Context, c connect.Console, then, now history.State) (found bool, _ error) {
	since, until := then.Point().Revision, now.Point().Revision
	output := d.newOutput(c)
	output.patch.then, output.patch.now = atRevision(since), atRevision(until)
	for difference, err := range history.Compare(then.Scan(ctx), now.Scan(ctx)) {
		found = true
		if err == nil && !difference.None() {
			err = output.add(difference)
		}
		if err != nil {
			return found, cmp.Or(err, output.out.Flush())
		}
	}
	return found, output.finish(fmt.Sprintf(`"since_revision":%d,"until_revision":%d`, since, until))
}

var onlyWithFile = []string{"add-prefix", "flatten", "delete-extra", "only-missing", "include-leased", "exclude-leased"}

// compareFile prints the keys that the plan of an import would write or skip, from the cluster to the file.
func (d *diffCommand) compareFile(ctx context.Context, c connect.Console) error {
	transfer, err := d.transfer(d.prefix)
	if err := cmp.Or(err, d.checkLeases()); err != nil {
		return err
	}
	switch {
	case d.file == "":
		return command.BadInput("--file must not be empty")
	case len(c.Args) > 0, slices.ContainsFunc([]string{"since", "until", "from"}, d.set.Changed):
		return command.BadInput("--file excludes a KEY, --since, --until and --from")
	}
	file, err := d.load(ctx, c, d.file, d.tempDir, transfer)
	if err != nil {
		return err
	}
	return d.open(ctx, c, true, func(s session) error {
		output := d.newOutput(c)
		output.patch.then, output.patch.now = "in the cluster", "in the file"
		var outputErr error
		inspect := func(action history.Action, key history.Difference) {
			if outputErr != nil || !action.Writes() && !action.Skips() {
				return
			}
			difference := history.Difference{Then: key.Now}
			if key.Then != nil {
				difference.Now = &mvccpb.KeyValue{Key: key.Then.GetKey(), Value: key.Then.GetValue()}
			}
			outputErr = output.add(difference)
		}
		plan := history.NewPlan(s.cluster, history.Options{Leases: d.leases(), Inspect: inspect, Discard: true})
		defer plan.Close()
		err := plan.AddImport(ctx, transfer, file.Keys(), file.Checksum)
		if _, cut := errors.AsType[*history.CutError](err); cut {
			err = errCompactedMeanwhile
		}
		if err := cmp.Or(err, outputErr); err != nil {
			return cmp.Or(err, output.out.Flush())
		}
		return output.finish(fmt.Sprintf(`"revision":%d`, plan.Revision()))
	})
}

// diffOutput prints differences as a patch or as JSON.
type diffOutput struct {
	command *diffCommand
	out     *bufio.Writer
	patch   patchWriter
	list    jsonList
	// result is errDiffers once there is a difference.
	result error
}

func (d *diffCommand) newOutput(c connect.Console) *diffOutput {
	out := bufio.NewWriter(c.Stdout)
	return &diffOutput{
		command: d, out: out, list: jsonList{out: out, name: "keys"},
		patch: patchWriter{out: out, colour: c.Colour, showSecrets: d.showSecrets},
	}
}

func (o *diffOutput) add(difference history.Difference) error {
	o.result = errDiffers
	if o.command.format.IsJSON() {
		return o.list.add(o.command.forJSON(difference))
	}
	return o.patch.write(difference)
}

// finish completes the output, which in JSON also has the given members, and returns the command's result.
func (o *diffOutput) finish(members string) error {
	if o.command.format.IsJSON() {
		o.list.end(members)
	}
	return cmp.Or(o.out.Flush(), o.result)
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
