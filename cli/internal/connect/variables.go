package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/config"
)

// ApplyVariables completes the parsed flags. Those that are not given, and that mean the same as in etcdctl, take
// their values from the ETCDCTL_ variables in env without counting as changed.
//
// A command with several clusters never takes endpoints from a variable. Each of its clusters gets the
// credentials only if ETCDCTL_ENDPOINTS lists all of that cluster's endpoints.
func ApplyVariables(ctx context.Context, f *pflag.FlagSet, env []string) error {
	v := variables{flags: f, env: env}
	err := v.apply("", "command-timeout", "dial-timeout", "keepalive-time", "keepalive-timeout")
	if v.get("write-out") == "json" { // the only format besides the default that all commands have
		err = cmp.Or(err, v.apply("", "write-out"))
	}
	for _, cluster := range clustersOf(f) {
		err = cmp.Or(err, v.applyToCluster(ctx, cluster))
	}
	return err
}

// variables sets flags from etcdctl's environment variables.
type variables struct {
	flags *pflag.FlagSet
	env   []string
}

func variableName(flag string) string { return cmdline.VariableName("ETCDCTL_", flag) }

func (v variables) get(flag string) string { return cmdline.Getenv(v.env, variableName(flag)) }

// apply sets those of the named flags that the command has and that were not given.
func (v variables) apply(prefix string, names ...string) error {
	for _, name := range names {
		flag, value := v.flags.Lookup(prefix+name), v.get(name)
		if flag == nil || flag.Changed || value == "" {
			continue
		}
		if err := flag.Value.Set(value); err != nil {
			return fmt.Errorf("invalid value %q for %s: %w", value, variableName(name), err)
		}
	}
	return nil
}

func (v variables) applyToCluster(ctx context.Context, c *Flags) error {
	prefix, named := c.prefix, v.flags.Changed(c.endpointsFlag())
	switch {
	case prefix != "" && !v.listsAll(c.Endpoints):
		return nil
	case prefix != "":
	case named && v.flags.Changed("discovery-srv"):
		return errors.New("--endpoints and --discovery-srv exclude each other")
	case named:
	case len(c.Endpoints) == 0 && !v.flags.Changed("discovery-srv") && v.get("discovery-srv") != "":
		return nil // the command asks for --endpoints itself if it needs a cluster
	default:
		if err := v.apply("", "discovery-srv", "discovery-srv-name", "insecure-discovery"); err != nil {
			return err
		}
	}
	names := []string{"endpoints", "cacert", "cert", "key", "insecure-skip-tls-verify", "insecure-transport", "user"}
	// The variable must not replace a password that another flag supplies.
	if !v.flags.Changed(prefix+"password-file") && !strings.Contains(c.User, ":") {
		names = append(names, "password")
	}
	if c.User == "" && v.get("user") == "" { // a login lasts longer than a token
		names = append(names, "auth-jwt-token")
	}
	if err := v.apply(prefix, names...); err != nil || prefix != "" {
		return err
	}
	return c.discover(ctx, v.flags)
}

// listsAll reports whether there are endpoints, and ETCDCTL_ENDPOINTS has each of them.
func (v variables) listsAll(endpoints []string) bool {
	listed := map[string]bool{}
	for endpoint := range strings.SplitSeq(v.get("endpoints"), ",") {
		listed[config.DialAddress(endpoint)] = true
	}
	return len(endpoints) > 0 && !slices.ContainsFunc(endpoints, func(e string) bool { return !listed[config.DialAddress(e)] })
}
