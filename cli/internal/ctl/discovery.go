package ctl

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// useDiscovery decides between a domain and endpoints as the other commands of holdfast do, and looks up the domain.
// etcdctl ignores the domain in some commands, lets its variable override --endpoints in the others, and falls back
// to the endpoints if it has no usable record.
//
// It fixes the flags of etcdctl, and returns a source with the same meaning for this package. The process's variables
// stay as they are, because the commands that "lock" and "watch" run inherit them.
func useDiscovery(ctx context.Context, src config.Source) (config.Source, error) {
	f := newLenientFlags()
	if f.Parse(src.Args) != nil || !connects(src.Args) {
		return src, nil //nolint:nilerr // etcdctl prints its help, or reports the invalid flag
	}
	hasEndpoints, hasDomain := f.Changed("endpoints"), f.Changed("discovery-srv")
	switch {
	case hasEndpoints && len(valueOf(f.GetStringSlice)("endpoints")) == 0: // "endpoint health" would succeed
		return src, command.BadInput("--endpoints is empty")
	case !applyVariables(f, src.Env), valueOf(f.GetString)("discovery-srv") == "":
		return src, nil // etcdctl reports an invalid variable
	case hasEndpoints && hasDomain:
		return src, command.BadInput("--endpoints and --discovery-srv exclude each other")
	case hasEndpoints:
		return fixFlag(src, "discovery-srv", "")
	}
	endpoints, err := connect.Discover(ctx, f)
	if err != nil {
		return src, command.BadInput("%v", err)
	}
	return fixFlag(src, "endpoints", strings.Join(endpoints, ","))
}

// connects reports whether the arguments name a command that uses a cluster.
func connects(args []string) bool {
	cmd, _, err := root.Find(args)
	local := []string{"help", "version", "completion", "options"}
	return err == nil && cmd.Runnable() && !slices.Contains(local, cmd.Name())
}

// fixFlag gives a global flag that is not among the arguments a value that its variable cannot change.
func fixFlag(src config.Source, name, value string) (config.Source, error) {
	flag := root.PersistentFlags().Lookup(name)
	err := flag.Value.Set(value)
	flag.Value = fixed{flag.Value}
	src.Env = slices.Concat([]string{command.VariableName("ETCDCTL_", name) + "=" + value}, src.Env) // the first counts
	return src, err
}

// fixed is the value of a flag that ignores further settings.
type fixed struct{ pflag.Value }

func (fixed) Set(string) error { return nil }
