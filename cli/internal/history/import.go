package history

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/keyfile"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const importDetails = `Writes the keys of a file that differ from the cluster's. FILE is a mapping from keys to
values in YAML or JSON, or the output of "etcdctl get -w json" or "consul kv export", of at most 256 MiB.
With "-", the command reads standard input.

  holdfast import app.yaml                                  Create and update the keys of the file
  holdfast import app.yaml --prefix /app/ --delete-extra    Make /app/ match the file
  holdfast import app.yaml --flatten --add-prefix /app/     Write a nested file under /app/` + transferDetails

// fileFlags are the flags that select and name the keys of a file, which import and diff share.
type fileFlags struct {
	flags                             *pflag.FlagSet
	addPrefix                         string
	flatten, deleteExtra, onlyMissing bool
}

func declareFile(f *pflag.FlagSet) *fileFlags {
	flags := &fileFlags{flags: f}
	f.StringVar(&flags.addPrefix, "add-prefix", "",
		"Put this `prefix` before each key of the file. Like --prefix, it bounds --delete-extra.")
	f.BoolVar(&flags.flatten, "flatten", false, "Read a nested file, and join the path to each value with slashes.")
	f.BoolVar(&flags.deleteExtra, "delete-extra", false,
		"Count the keys under --prefix or --add-prefix that the file lacks as keys to delete.")
	f.BoolVar(&flags.onlyMissing, "only-missing", false, "Leave each key that exists as it is.")
	return flags
}

type importCommand struct {
	*options
	*writeFlags
	*fileFlags
}

func declareImport(f *pflag.FlagSet) connect.Action {
	i := &importCommand{declareCluster(f), declareWrites(f), declareFile(f)}
	f.StringVar(&i.prefix, "prefix", "", "Refuse a file that has a key outside this `prefix`.")
	return i.run
}

func (i *importCommand) run(ctx context.Context, c connect.Console) error {
	transfer, err := i.transfer(i.prefix)
	if err := cmp.Or(err, i.checkLeases()); err != nil {
		return err
	}
	file, err := i.load(ctx, c, c.Args[0], i.tempDir, transfer)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return i.open(ctx, c, true, func(s session) error {
		p := i.propose(s, "import", i.tempDir)
		defer p.close()
		return p.executeTransfer(ctx, p.plan.AddImport(ctx, transfer, file.Keys(), file.Checksum))
	})
}

// transfer validates the flags. prefix is the value of --prefix, which applies to the keys after --add-prefix.
func (f *fileFlags) transfer(prefix string) (history.Transfer, error) {
	t := history.Transfer{To: prefix, DeleteExtra: f.deleteExtra, OnlyMissing: f.onlyMissing}
	if strings.HasPrefix(f.addPrefix, prefix) {
		t.To = f.addPrefix
	}
	switch {
	case f.flags.Changed("add-prefix") && f.addPrefix == "":
		return t, command.BadInput("--add-prefix must not be empty")
	case !overlap(f.addPrefix, prefix):
		return t, command.BadInput("--add-prefix %q puts every key outside --prefix %q", f.addPrefix, prefix)
	case f.deleteExtra && t.To == "":
		return t, command.BadInput("--delete-extra needs a --prefix or an --add-prefix that is not empty")
	case f.deleteExtra && f.onlyMissing:
		return t, command.BadInput("--only-missing and --delete-extra exclude each other")
	}
	return t, nil
}

// load is read, except that it returns when ctx ends.
func (f *fileFlags) load(
	ctx context.Context, c connect.Console, path, tempDir string, t history.Transfer,
) (*keyfile.File, error) {
	options := keyfile.Options{
		Prefix: t.To, AddPrefix: f.addPrefix, Flatten: f.flatten, Complete: t.DeleteExtra, TempDir: tempDir,
	}
	// A read of a pipe or terminal cannot be cancelled, so an interrupted command leaves it to the process's exit.
	var file *keyfile.File
	done := make(chan error, 1)
	go func() {
		var err error
		file, err = read(path, options, c.Reporter)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, advise(ctx.Err())
	case err := <-done:
		return file, err
	}
}

// read reads the file at a path, or standard input for "-".
func read(path string, options keyfile.Options, reporter *progress.Reporter) (_ *keyfile.File, err error) {
	source := os.Stdin
	if path == "-" {
		path = "standard input"
	} else {
		if source, err = os.Open(path); err != nil {
			return nil, err
		}
		defer source.Close()
	}
	info, err := source.Stat()
	if err != nil {
		return nil, err
	}
	const quietBytes = 4 << 20 // fewer are read too quickly for a progress bar
	switch {
	case info.Size() > keyfile.BytesMax:
		return nil, fmt.Errorf("%s: %w", path, keyfile.ErrTooLarge)
	case info.Size() < quietBytes:
		reporter = nil
	}
	task := reporter.Start("reading", progress.Bytes, info.Size())
	defer task.End()
	options.Unsized = !info.Mode().IsRegular()
	file, err := keyfile.Read(io.TeeReader(source, task), options)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}
