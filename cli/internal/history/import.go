package history

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/keyfile"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const importDetails = `Writes the keys of a file that differ from the cluster's. FILE is a flat mapping from keys to
values in YAML or JSON, or the output of "etcdctl get -w json" or "consul kv export", of at most 256 MiB.
With "-", the command reads standard input.

  holdfast import app.yaml                                  Create and update the keys of the file
  holdfast import app.yaml --prefix /app/ --delete-extra    Make /app/ match the file` + transferDetails

type importCommand struct {
	*options
	*writeFlags

	transfer history.Transfer
}

func declareImport(f *pflag.FlagSet) connect.Action {
	i := &importCommand{options: declareCluster(f), writeFlags: declareWrites(f)}
	f.StringVar(&i.transfer.To, "prefix", "", "Refuse a file that has a key outside this `prefix`.")
	f.BoolVar(&i.transfer.DeleteExtra, "delete-extra", false, "Delete the keys under --prefix that the file lacks.")
	return i.run
}

func (i *importCommand) run(ctx context.Context, c connect.Console) error {
	if i.transfer.DeleteExtra && i.transfer.To == "" {
		return command.BadInput("--delete-extra needs a --prefix that is not empty")
	}
	// A read of a pipe or terminal cannot be cancelled, so an interrupted command leaves it to the process's exit.
	var file *keyfile.File
	done := make(chan error, 1)
	go func() {
		var err error
		file, err = i.read(c.Args[0], c.Reporter)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return advise(ctx.Err())
	case err := <-done:
		if err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	return i.open(ctx, c, true, func(s session) error {
		p := i.propose(s, "import", i.tempDir)
		defer p.plan.Close()
		return p.executeTransfer(ctx, p.plan.AddImport(ctx, i.transfer, file.Keys(), file.Checksum))
	})
}

// read reads the file at a path, or standard input for "-".
func (i *importCommand) read(path string, reporter *progress.Reporter) (_ *keyfile.File, err error) {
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
	file, err := keyfile.Read(io.TeeReader(source, task), i.transfer.To)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}
