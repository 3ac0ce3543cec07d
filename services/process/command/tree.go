package command

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// tree returns the program's commands and those that every program has, and lists them in the server's help.
func (p Program) tree(src config.Source) *cobra.Command {
	settings := p.Settings.Flags()
	root := newNode(InstalledName(p.Name), p.Summary, settings)
	root.SilenceErrors, root.SilenceUsage = true, true
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || isHelp(args[0]) { // from the help command
			return p.Settings.WriteHelp(cmd.OutOrStdout())
		}
		return unknownCommand(cmd, args[0])
	}
	for _, c := range p.Commands {
		root.AddCommand(p.node(c, nil, settings, src))
	}
	if p.Health != nil {
		root.AddCommand(p.node(*p.Health, nil, settings, src))
	}
	help := helpCommand()
	root.SetHelpCommand(help)
	root.AddCommand(help, versionCommand(), completionCommand(root.Name()), describeCommand())
	p.Settings.Summary(p.Summary)
	listCommands(p.Settings, root, p.Commands, "")
	return root
}

// node converts a command and its subcommands. parent is the words before its name, and settings has the
// server's flags.
func (p Program) node(c Command, parent []string, settings *pflag.FlagSet, src config.Source) *cobra.Command {
	path, flags := slices.Concat(parent, []string{c.Name}), c.flags()
	for _, name := range c.ServerFlags {
		if flag := settings.Lookup(name); flag != nil {
			flags.AddFlag(flag)
		}
	}
	cmd := newNode(c.use(), c.Summary, flags)
	for _, sub := range c.Commands {
		cmd.AddCommand(p.node(sub, path, settings, src))
	}
	if c.RunWithSettings != nil {
		cmd.Long = c.Details
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		src.Args = args
		in := Input{Path: path, Env: src.Env, Stdout: cmd.OutOrStdout(), Stderr: cmd.ErrOrStderr()}
		in.ServerVariables = p.Settings.Variables(src.Env)
		switch call := (&call{Input: in, program: p, command: c}); {
		case c.Declare != nil:
			return c.withErrorCode(call.run(cmd.Context(), src))
		case c.RunWithSettings != nil:
			return c.withErrorCode(call.runWithSettings(cmd.Context(), cmd, src))
		}
		return runGroup(cmd, args)
	}
	return cmd
}

// newNode returns a command of cobra, which selects it and completes its flags. Cobra parses no flags, because it
// accepts neither etcd's one-dash flags nor variables and configuration files.
func newNode(use, summary string, flags *pflag.FlagSet) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: summary, DisableFlagParsing: true, Args: cobra.ArbitraryArgs}
	cmd.Flags().AddFlagSet(flags)
	if flags.Lookup("help") == nil {
		cmd.Flags().AddFlag(helpFlag())
	}
	return cmd
}

// runGroup handles a command with subcommands when the arguments name none of them.
func runGroup(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		var names []string
		for _, sub := range cmd.Commands() {
			names = append(names, sub.Name())
		}
		return usageError(cmd, "%s requires a command: %s", cmd.Name(), strings.Join(names, " or "))
	case isHelp(args[0]):
		return writeHelp(cmd)
	}
	return unknownCommand(cmd, args[0])
}

func isHelp(arg string) bool { return arg == "--help" || arg == "-help" || arg == "-h" }

// replacements says what to use instead of the commands of etcd that Holdfast lacks.
var replacements = map[string]string{
	"grpc-proxy": "run Holdfast's proxy service (holdfast-proxy in the packages) with --consensus-endpoints set to the members' peer URLs",
	"gateway":    "give clients all client URLs, or put a load balancer such as HAProxy in front of them",
}

// clientCommands are those of etcdctl, which a program may offer below its command ctl.
var clientCommands = strings.Fields(`alarm auth check compact compaction defrag del downgrade elect endpoint get lease lock make-mirror member
	move-leader put role txn user watch`)

func unknownCommand(cmd *cobra.Command, name string) error {
	if instead, ok := replacements[name]; ok && !cmd.HasParent() {
		return failure.New(failure.Config, fmt.Sprintf("etcd's %s command is not supported: %s", name, instead))
	}
	if name == "save" && cmd.Name() == "snapshot" {
		return usageError(cmd, "unknown command %q: did you mean `holdfast ctl snapshot save`?", name)
	}
	if strings.HasPrefix(name, "-") { // a flag in the place of the command, whose value may be a secret
		name, _, _ = strings.Cut(name, "=")
	}
	shown := config.RedactArgs([]string{name})[0]
	cmd.SuggestionsMinimumDistance = 2
	suggestions := cmd.SuggestionsFor(name)
	if slices.Contains(clientCommands, name) && slices.ContainsFunc(cmd.Commands(), func(c *cobra.Command) bool { return c.Name() == "ctl" }) {
		suggestions = []string{"ctl " + name}
	}
	if len(suggestions) > 0 && name != "" {
		return usageError(cmd, "unknown command %q: did you mean `%s %s`?", shown, cmd.CommandPath(), suggestions[0])
	}
	return usageError(cmd, "unknown command %q", shown)
}

func usageError(cmd *cobra.Command, format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf("%s (see %s --help)", fmt.Sprintf(format, args...), cmd.CommandPath()))
}

// writeHelp writes the help of a built-in command or of a command with subcommands.
func writeHelp(cmd *cobra.Command) error {
	var b strings.Builder
	usage := cmd.UseLine()
	if cmd.HasSubCommands() {
		usage = cmd.CommandPath() + " COMMAND [flags]"
	}
	fmt.Fprintf(&b, "Usage: %s\n\n%s\n", usage, strings.TrimSpace(cmd.Short+"\n\n"+cmd.Long))
	if cmd.HasSubCommands() {
		b.WriteString("\nCommands:\n")
		for _, sub := range cmd.Commands() {
			fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	fmt.Fprintf(&b, "\nFlags:\n%s", cmd.Flags().FlagUsagesWrapped(helpColumns))
	_, err := io.WriteString(cmd.OutOrStdout(), b.String())
	return err
}

// helpColumns is the width of the help text.
const helpColumns = 120

// listCommands adds every runnable command below cmd to the server's help text: first those in declared, in
// that order, and then the built-in ones.
func listCommands(set *config.Set, cmd *cobra.Command, declared []Command, prefix string) {
	position := func(sub *cobra.Command) int {
		return slices.IndexFunc(declared, func(c Command) bool { return c.Name == sub.Name() })
	}
	subs := slices.Clone(cmd.Commands())
	slices.SortStableFunc(subs, func(a, b *cobra.Command) int { return cmp.Compare(uint(position(a)), uint(position(b))) }) // -1 goes last
	for _, sub := range subs {
		switch {
		case sub.HasSubCommands():
			listCommands(set, sub, declared[position(sub)].Commands, prefix+sub.Name()+" ")
		case !sub.Hidden:
			set.Command(prefix+sub.Name(), sub.Short)
		}
	}
}
