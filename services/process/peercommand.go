package process

import (
	"errors"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network"
)

// bindAsPeer makes cmd parse the server's settings and call c.RunAsPeer.
func (c Command) bindAsPeer(cmd *cobra.Command, set *config.Set, security *config.TLS, src config.Source) {
	for _, name := range c.ServerFlags {
		if flag := set.Flags().Lookup(name); flag != nil {
			cmd.Flags().AddFlag(flag)
		}
	}
	cmd.Long = "Accepts the same flags, environment variables and configuration file as the server,\n" +
		"and calls the members' peer URLs with its peer certificate."
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		src.Args = args
		outcome, err := set.Parse(src)
		switch {
		case err != nil:
			return err
		case outcome.Help, outcome.Version:
			return writeHelp(cmd)
		}
		warnAboutVariables(cmd, outcome)
		logger := slog.New(terminalHandler{w: cmd.ErrOrStderr(), level: slog.LevelWarn})
		p := &Process{Logger: logger, Network: network.New(logger), Stdout: cmd.OutOrStdout()}
		if err = p.Network.ConfigureTLS(*security, ""); err == nil {
			err = c.RunAsPeer(cmd.Context(), set.Flags(), p)
		}
		return errors.Join(err, p.Network.Close())
	}
}
