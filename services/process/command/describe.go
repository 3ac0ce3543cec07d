package command

import (
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// description is a command in the output of the hidden __describe command. tests/repo/docs/docgen turns
// it into man pages and the flag reference, which keeps the Markdown and roff libraries out of the
// servers. The format is not a stable interface.
type description struct {
	Use, Summary, Text string
	Flags              []flagDescription
	Commands           []description
}

type flagDescription struct{ Name, Shorthand, Type, Default, Usage string }

func describeCommand() *cobra.Command {
	cmd := builtin("__describe", "Print all commands and flags as JSON.", func(cmd *cobra.Command, _ []string) error {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(describe(cmd.Root()))
	})
	cmd.Hidden = true
	return cmd
}

func describe(cmd *cobra.Command) description {
	d := description{Use: cmd.Use, Summary: cmd.Short, Text: strings.TrimSpace(cmd.Short + "\n\n" + cmd.Long)}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			_, usage := pflag.UnquoteUsage(f)
			d.Flags = append(d.Flags, flagDescription{f.Name, f.Shorthand, f.Value.Type(), f.DefValue, usage})
		}
	})
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			d.Commands = append(d.Commands, describe(sub))
		}
	}
	return d
}
