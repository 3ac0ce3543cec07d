package cmdline

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/health"
	"github.com/holdfastdb/holdfast/services/process"
)

// Arguments returns the arguments for a program's Main, with the command's name first.
//
// It also handles etcdctl's connection flags for the commands that take the server's settings, such as health and
// resize. With --endpoints, health becomes "ctl endpoint health", and the others stop. Without it, they find their
// server by its settings alone, and warn about those flags.
func Arguments(prog process.Program, src config.Source, stderr io.Writer) ([]string, error) {
	args := commandFirst(prog.Commands, src.Args)
	if len(args) == 0 {
		return args, nil
	}
	name := args[0]
	asPeer := func(c process.Command) bool { return commandName(c) == name && c.RunAsPeer != nil }
	if name != health.Command && !slices.ContainsFunc(prog.Commands, asPeer) {
		return args, nil
	}
	c := &call{tree: &tree{program: prog.Name}, flags: sharedWithServer(), stderr: stderr, env: src.Env}
	c.split(args[1:])
	hasCtl := slices.ContainsFunc(prog.Commands, func(c process.Command) bool { return commandName(c) == "ctl" })
	switch {
	case c.given("endpoints") && name == health.Command && hasCtl:
		return slices.Concat([]string{"ctl", "endpoint", "health"}, args[1:]), nil
	case c.given("endpoints"):
		return nil, BadInput("%s takes no --endpoints, because it finds the cluster by the server's flags", name)
	}
	for _, variable := range []string{"ETCDCTL_ENDPOINTS", "HOLDFAST_ENDPOINTS"} {
		if c.get(variable) != "" {
			c.warn("%s is ignored, because %s finds the cluster by the server's flags", variable, name)
		}
	}
	// The server's parser decides about the values of its own flags.
	for i, w := range c.words {
		c.words[i].lacksValue = w.lacksValue && c.flags.Lookup(w.flag.Name) == nil
	}
	for _, step := range []func() error{c.checkValues, c.dropUnused} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return slices.Concat(args[:1], textOf(c.words)), nil
}

// sharedWithServer returns the connection flags whose names etcd's server has too.
func sharedWithServer() *pflag.FlagSet {
	f := pflag.NewFlagSet("server", pflag.ContinueOnError)
	connectionFlags().VisitAll(func(flag *pflag.Flag) {
		if strings.HasPrefix(config.EnvName(flag.Name), etcd) {
			f.AddFlag(flag)
		}
	})
	return f
}
