package command

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/services/config"
)

// Program is the command line of a server and its commands.
type Program struct {
	// Name appears in help, warnings and errors.
	Name string
	// Summary is one sentence for the help text and the man page.
	Summary string
	// Commands are the program's own commands, the most common first.
	Commands []Command
	// Health is the command that checks the server, if the program has one. It has RunWithSettings.
	Health *Command
	// Settings are the server's flags, some of which set TLS.
	Settings *config.Set
	TLS      *config.TLS
	// Serve runs the server once Settings are parsed.
	Serve func(context.Context, config.Outcome) error
}

// InstalledName returns a program's name for help and completion. Packages install the services with a prefix,
// because names such as "proxy" would collide in /usr/bin.
func InstalledName(program string) string {
	if installed := "holdfast-" + program; filepath.Base(os.Args[0]) == installed {
		return installed
	}
	return program
}

// Main runs the command that the arguments name. If they name none, it parses them as the server's settings, and
// calls Serve or answers --help or --version.
func (p Program) Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	root := p.tree(src) //nolint:contextcheck // commands get ctx from ExecuteContext
	// Cobra never sees the server's arguments: it would take "health" in "-name health" for a command.
	if args := commandFirst(p.Commands, src.Args); len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		root.SetArgs(args)
		root.SetOut(stdout)
		root.SetErr(stderr)
		return root.ExecuteContext(ctx)
	}
	// Beside other flags, -v remains a flag of etcd 0.x, which etcd accepts and ignores.
	if slices.Equal(src.Args, []string{"-v"}) || slices.Equal(src.Args, []string{"--v"}) {
		return writeVersion(stdout, p.Name)
	}
	outcome, err := p.Settings.Parse(src)
	switch {
	case err != nil:
		return err
	case outcome.Help:
		return p.Settings.WriteHelp(stdout)
	case outcome.Version:
		return writeVersion(stdout, p.Name)
	}
	return p.Serve(ctx, outcome)
}
