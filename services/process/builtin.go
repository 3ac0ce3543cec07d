package process

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/certs"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/health"
	"github.com/holdfastdb/holdfast/services/version"
)

// commandName returns the name for help and completion. Packages install the services with a prefix, because
// names such as "proxy" would collide in /usr/bin.
func (prog Program) commandName() string {
	if installed := "holdfast-" + prog.Name; filepath.Base(os.Args[0]) == installed {
		return installed
	}
	return prog.Name
}

// commandTree returns the program's commands and those that every program has, and lists them in
// the help text of set.
func (prog Program) commandTree(set *config.Set, security *config.TLS, src config.Source) *cobra.Command {
	root := Command{
		Use: prog.commandName(), Summary: prog.Summary, Commands: prog.Commands,
		Flags: func(f *pflag.FlagSet) { f.AddFlagSet(set.Flags()) },
	}.cobra(src)
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || isHelp(args[0]) { // from the help command
			return set.WriteHelp(cmd.OutOrStdout())
		}
		return unknownCommand(cmd, args[0])
	}
	for _, c := range prog.Commands {
		if cmd, _, err := root.Find([]string{c.Use}); err == nil && c.RunAsPeer != nil {
			c.bindAsPeer(cmd, set, security, src)
		}
	}
	root.SilenceErrors, root.SilenceUsage = true, true
	help := helpCommand()
	root.SetHelpCommand(help)
	root.AddCommand(help, prog.healthCommand(set, security, src), versionCommand(), completionCommand(root.Name()), describeCommand())
	set.Summary(prog.Summary)
	set.Examples(prog.Examples)
	listCommands(set, root, prog.Commands, "")
	return root
}

// builtin returns a command that has no flag other than --help.
func builtin(use, summary string, run func(cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := Command{Use: use, Summary: summary}.cobra(config.Source{})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, isHelp) {
			return writeHelp(cmd)
		}
		return run(cmd, args)
	}
	return cmd
}

func helpCommand() *cobra.Command {
	cmd := builtin("help [COMMAND]", "Print the help of the program or of a command.", func(cmd *cobra.Command, args []string) error {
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
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) (names []string, _ cobra.ShellCompDirective) {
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

// versionText returns the output of --version. Under the name etcd it begins with etcd's four lines, because scripts
// read them by position.
func versionText(program string) string {
	if filepath.Base(os.Args[0]) != "etcd" {
		return version.Text(program)
	}
	return fmt.Sprintf("etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\n", version.API,
		version.Commit(), runtime.Version(), runtime.GOOS, runtime.GOARCH) +
		fmt.Sprintf("%s Version: %s\netcd API Version: %s\n", program, version.Holdfast, version.API)
}

func versionCommand() *cobra.Command {
	return builtin("version", "Print version information.", func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return usageError(cmd, "version takes no arguments")
		}
		_, err := io.WriteString(cmd.OutOrStdout(), versionText(cmd.Root().Name()))
		return err
	})
}

func completionCommand(program string) *cobra.Command {
	cmd := builtin("completion SHELL", "Print the completion script for bash, zsh or fish.", func(cmd *cobra.Command, args []string) error {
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

// healthCommand parses the server's own flags, so that a container's health check finds the port
// from the same variables or configuration file as the server.
func (prog Program) healthCommand(set *config.Set, security *config.TLS, src config.Source) *cobra.Command {
	flag, urls := "listen-metrics-urls", prog.Flags.MetricsURLs
	if prog.HealthURLs != nil {
		flag, urls = "listen-client-urls", prog.HealthURLs
	}
	cmd := Command{
		Use: health.Command, Summary: "Check a running process on this host; exit with 0 if it is healthy and 1 if not.",
		Flags: func(f *pflag.FlagSet) {
			for _, name := range []string{flag, "config-file", "cert-file", "key-file", "client-cert-file", "client-key-file"} {
				f.AddFlag(set.Flags().Lookup(name))
			}
		},
	}.cobra(src)
	cmd.Long = fmt.Sprintf("Requests /health from the first of --%s. Accepts the same flags,\n"+
		"environment variables and configuration file as the server. Over TLS it presents\n"+
		"--client-cert-file, or else --cert-file, and does not verify the server.", flag)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		src.Args = args
		outcome, err := set.Parse(src)
		switch {
		case err != nil:
			return err
		case outcome.Help:
			return writeHelp(cmd)
		case outcome.Version:
			_, err := io.WriteString(cmd.OutOrStdout(), versionText(prog.Name))
			return err
		}
		warnAboutVariables(cmd, outcome)
		if own := prog.HealthHTTPURLs; own != nil && len(own.List()) > 0 {
			return checkHealth(cmd, "listen-client-http-urls", own, security)
		}
		return checkHealth(cmd, flag, urls, security)
	}
	return cmd
}

// warnAboutVariables prints the warnings about unknown variables, for a command that takes the server's settings.
// The other warnings concern only a server.
func warnAboutVariables(cmd *cobra.Command, outcome config.Outcome) {
	for _, warning := range outcome.Warnings {
		if strings.HasSuffix(warning, " is unknown and ignored") {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: warning: %s\n", cmd.Root().Name(), warning)
		}
	}
}

// checkHealth queries the first of urls. The server is not verified: its certificate need not name a
// local address, --trusted-ca-file need not hold its CA, and the request carries no secret.
func checkHealth(cmd *cobra.Command, flag string, urls *config.URLs, security *config.TLS) error {
	return health.OwnTLS(cmd.Context(), cmd.OutOrStdout(), flag, urls.DialAddresses(), func() (*tls.Config, error) {
		r := security.Client
		store, err := certs.Load(certs.Config{
			CertFile: r.CertFile, KeyFile: r.KeyFile, ClientCertFile: r.ClientCertFile, ClientKeyFile: r.ClientKeyFile,
			CipherSuites: security.CipherSuites, SkipServerVerification: true,
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		return store.ClientConfig(), nil
	})
}
