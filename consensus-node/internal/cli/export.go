package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/logging"
)

func declareExport(f *pflag.FlagSet) cmdline.Action {
	output := f.String("output", "", "Snapshot file to create. It needs room for the uncompressed values.")
	cmdline.Mark(f, cmdline.LocalPath, "output")
	var skipHash bool
	declareSkipHash(f, &skipHash)
	return func(ctx context.Context, _ []string, stdout, stderr io.Writer) error {
		return exportSnapshot(ctx, f.Arg(0), *output, skipHash, stdout, stderr)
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
