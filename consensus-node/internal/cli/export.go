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
	var skipHash bool
	declareSkipHash(f, &skipHash)
	return func(ctx context.Context, in command.Input) error {
		return exportSnapshot(ctx, in.Args[0], *output, skipHash, in.Stdout, in.Stderr)
	}
}

func exportSnapshot(ctx context.Context, file, output string, skipHash bool, stdout, stderr io.Writer) error {
	switch output {
	case "":
		return failure.New(failure.Config, "snapshot export requires --output, the file to create (see --help)")
	case "-":
		return failure.New(failure.Config, "snapshot export cannot write to standard output: give --output a file name")
	}
	lost, err := restore.Export(ctx, file, output, skipHash)
	if err != nil {
		return err
	}
	logLost(logging.New(stderr, slog.LevelInfo, ""), lost)
	_, err = fmt.Fprintf(stdout, "Snapshot exported to %s\n", output)
	return err
}
