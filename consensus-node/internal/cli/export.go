package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/logging"
)

// exportFlags are the flags of snapshot export.
type exportFlags struct {
	output   string
	skipHash bool
}

func (e *exportFlags) declare(f *pflag.FlagSet) {
	f.StringVar(&e.output, "output", "", "Snapshot file to create. It needs room for the uncompressed values.")
	declareSkipHash(f, &e.skipHash)
}

func exportSnapshot(ctx context.Context, program string, args []string, stdout, stderr io.Writer) error {
	flags, e := pflag.NewFlagSet("snapshot export", pflag.ContinueOnError), exportFlags{}
	e.declare(flags)
	file, err := parseFile(flags, program+" snapshot export FILE --output FILE", args, stdout)
	if err != nil || file == "" {
		return err
	}
	switch e.output {
	case "":
		return failure.New(failure.Config, "snapshot export requires --output, the file to create (see --help)")
	case "-":
		return failure.New(failure.Config, "snapshot export cannot write to standard output: give --output a file name")
	}
	lost, err := restore.Export(ctx, file, e.output, e.skipHash)
	if err != nil {
		return err
	}
	logLost(logging.New(stderr, slog.LevelInfo, ""), lost)
	_, err = fmt.Fprintf(stdout, "Snapshot exported to %s\n", e.output)
	return err
}
