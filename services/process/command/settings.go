package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
)

// runWithSettings runs a command that takes the server's settings, such as health and resize.
//
// With --endpoints, health runs "ctl endpoint health", and the others stop. Without it, they find their server by its
// settings alone, and warn about etcdctl's connection flags.
func (c *call) runWithSettings(ctx context.Context, cmd *cobra.Command, src config.Source) error {
	p := c.program
	isHealth := p.Health != nil && c.command.Name == p.Health.Name
	c.Flags, c.own = newFlagSet(), sharedWithServer()
	// Only a program with commands of its own takes etcdctl's flags. CalledAs is empty for "help COMMAND".
	if len(p.Commands) > 0 && cmd.CalledAs() != "" {
		mentions := c.mentions(src.Args)
		if slices.ContainsFunc(mentions, func(m mention) bool { return m.flag.Name == "endpoints" }) {
			ctl := slices.IndexFunc(p.Commands, func(c Command) bool { return c.WrapsEtcdctl })
			if !isHealth || ctl < 0 {
				return BadInput("%s takes no --endpoints, because it finds the cluster by the server's flags", c.name())
			}
			c.command, src.Args = p.Commands[ctl], slices.Concat([]string{"endpoint", "health"}, src.Args)
			return c.run(ctx, src)
		}
		if err := c.ignoreConnection(mentions); err != nil {
			return err
		}
	}
	outcome, err := p.Settings.Parse(src)
	switch {
	case err != nil:
		return err
	case outcome.Version && isHealth:
		return writeVersion(c.Stdout, p.Name)
	case outcome.Help, outcome.Version:
		return writeHelp(cmd)
	}
	for _, warning := range outcome.Warnings {
		if strings.HasSuffix(warning, " is unknown and ignored") { // the other warnings concern only a server
			fmt.Fprintf(c.Stderr, "%s: warning: %s\n", cmd.Root().Name(), warning)
		}
	}
	c.Flags, c.TLS = p.Settings.Flags(), p.TLS
	return c.command.RunWithSettings(ctx, c.Input)
}

// ignoreConnection warns about etcdctl's endpoints and connection flags, and makes the server's parser skip the flags.
func (c *call) ignoreConnection(mentions []mention) error {
	for _, variable := range []string{"ETCDCTL_ENDPOINTS", "HOLDFAST_ENDPOINTS"} {
		if c.get(variable) != "" {
			c.warn("%s is ignored, because %s finds the cluster by the server's flags", variable, c.name())
		}
	}
	// The server's parser decides about the values of its own flags.
	mentions = slices.DeleteFunc(mentions, func(m mention) bool { return c.own.Lookup(m.flag.Name) != nil })
	if err := c.checkValues(mentions, nil); err != nil {
		return err
	}
	if err := c.ignoreUnused(mentions); err != nil {
		return err
	}
	c.program.Settings.Group("Ignored", func(f *pflag.FlagSet) { f.AddFlagSet(c.Flags) })
	return nil
}

// sharedWithServer returns the connection flags whose names etcd's server has too.
func sharedWithServer() *pflag.FlagSet {
	f := newFlagSet()
	connectionFlags().VisitAll(func(flag *pflag.Flag) {
		if strings.HasPrefix(config.EnvName(flag.Name), etcd) {
			f.AddFlag(flag)
		}
	})
	return f
}
