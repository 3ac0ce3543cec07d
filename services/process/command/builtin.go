package command

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfastdb/holdfast/services/base/version"
)

// builtin returns a command that has no flag other than --help.
func builtin(use, summary string, run func(cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := newNode(use, summary, newFlagSet())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, isHelp) {
			return writeHelp(cmd)
		}
		return run(cmd, args)
	}
	return cmd
}

func helpCommand() *cobra.Command {
	const summary = "Print the help of the program or of a command."
	cmd := builtin("help [COMMAND]", summary, func(cmd *cobra.Command, args []string) error {
		topic, extra, err := cmd.Root().Find(args)
		if err != nil {
			return err
		}
		if len(extra) > 0 {
			return unknownCommand(topic, extra[0])
		}
		topic.SetContext(cmd.Context())
		return topic.RunE(topic, []string{"--help"})
	})
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		var names []string
		if topic, extra, err := cmd.Root().Find(args); err == nil && len(extra) == 0 {
			for _, sub := range topic.Commands() {
				if !sub.Hidden && strings.HasPrefix(sub.Name(), prefix) {
					names = append(names, cobra.CompletionWithDesc(sub.Name(), sub.Short))
				}
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// writeVersion writes the output of --version. Under the name etcd it begins with etcd's four lines, because scripts
// read them by position.
func writeVersion(w io.Writer, program string) error {
	text := version.Text(program)
	if filepath.Base(os.Args[0]) == "etcd" {
		text = fmt.Sprintf("etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n", version.API,
			version.Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH) +
			fmt.Sprintf("%s Version: %s\netcd API Version: %s\n", program, version.Holdfast, version.API)
	}
	_, err := io.WriteString(w, text)
	return err
}

func versionCommand() *cobra.Command {
	return builtin("version", "Print version information.", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usageError(cmd, "version takes no arguments")
		}
		return writeVersion(cmd.OutOrStdout(), cmd.Root().Name())
	})
}

func completionCommand(program string) *cobra.Command {
	const summary = "Print the completion script for bash, zsh or fish."
	cmd := builtin("completion SHELL", summary, func(cmd *cobra.Command, args []string) error {
		switch root, out := cmd.Root(), cmd.OutOrStdout(); strings.Join(args, " ") {
		case "bash":
			return root.GenBashCompletionV2(out, true)
		case "zsh":
			return root.GenZshCompletion(out)
		case "fish":
			return root.GenFishCompletion(out, true)
		}
		return usageError(cmd, "completion requires one argument: bash, zsh or fish")
	})
	cmd.ValidArgs = []string{"bash", "zsh", "fish"}
	cmd.Long = fmt.Sprintf(`To enable completion in the current shell (bash needs the bash-completion package):

    source <(%[1]s completion bash)
    source <(%[1]s completion zsh)
    %[1]s completion fish | source`, program)
	return cmd
}
