package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

func declareExport(f *pflag.FlagSet) command.Run {
	output := f.String("output", "", "Snapshot file to create. It needs room for the uncompressed values.")
	command.Mark(f, command.LocalPath, "output")
	var source sourceFlags
	source.declare(f)
	return func(ctx context.Context, in command.Input) error {
		return exportSnapshot(ctx, in.Args[0], *output, source, in.Stdout, in.Stderr)
	}
}

func exportSnapshot(ctx context.Context, file, output string, source sourceFlags, stdout, stderr io.Writer) error {
	switch output {
	case "":
		return failure.New(failure.Config, "snapshot export requires --output, the file to create (see --help)")
	case "-":
		return failure.New(failure.Config, "snapshot export cannot write to standard output: give --output a file name")
	}
	losses, err := restore.Export(ctx, file, source.walDir, output, source.skipHash)
	if err != nil {
		return err
	}
	logLosses(logging.New(stderr, slog.LevelInfo, ""), losses)
	if _, err := fmt.Fprintf(stdout, "Snapshot exported to %s\n", output); err != nil {
		return err
	}
	return partial(output, losses)
}
