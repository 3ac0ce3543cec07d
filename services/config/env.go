package config

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// environment converts "NAME=value" strings to a map. As in etcd, an empty variable counts as
// unset.
func environment(env []string) map[string]string {
	vars := map[string]string{}
	for _, entry := range env {
		if name, value, ok := strings.Cut(entry, "="); ok && value != "" {
			vars[name] = value
		}
	}
	return vars
}

// fromEnv returns the settings from environment variables. It warns about variables that are
// unknown or overridden by args.
func (p *parser) fromEnv(vars map[string]string, args []setting) []setting {
	names := make([]string, 0, len(vars))
	for name := range vars {
		if strings.HasPrefix(name, etcdPrefix) || strings.HasPrefix(name, oursPrefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	var settings []setting
	for _, name := range names {
		flag := p.all.Lookup(flagName(name))
		switch {
		case flag != nil && EnvName(flag.Name) == name && !askedFor(flag.Name):
			if given(args, flag) {
				p.warn("%s is ignored because --%s is given", name, flag.Name)
				continue
			}
			settings = append(settings, setting{flag, vars[name], "environment variable " + name})
		case toolingVariable.MatchString(name):
		case isForeign(name):
			p.warn("environment variable %s is ignored: it is meant for another program or command", name)
		default:
			p.warn("environment variable %s is unknown and ignored", name)
		}
	}
	return settings
}

func given(args []setting, flag *pflag.Flag) bool {
	return slices.ContainsFunc(args, func(a setting) bool { return a.flag == flag })
}

// askedFor reports whether a flag is accepted only on the command line. Container images often set
// ETCD_VERSION to a version number, which must not be read as --version.
func askedFor(name string) bool {
	return name == flagVersion || name == flagHelp || name == flagHelpAll
}
