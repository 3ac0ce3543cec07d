package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// variables converts the "NAME=value" strings with etcd's or Holdfast's prefix to a map.
func variables(env []string) map[string]string {
	vars := map[string]string{}
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, etcdPrefix) || strings.HasPrefix(name, oursPrefix) {
			vars[name] = value
		}
	}
	return vars
}

// environment returns the variables that are set. As in etcd, an empty one counts as unset.
func environment(env []string) map[string]string {
	vars := variables(env)
	maps.DeleteFunc(vars, func(_, value string) bool { return value == "" })
	return vars
}

// Variables returns the sorted names of the variables in env from which Parse would take a setting.
func (s *Set) Variables(env []string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(environment(env))) {
		flag := s.Flags().Lookup(flagName(name))
		isFlag := flag != nil && EnvName(flag.Name) == name && !askedFor(flag.Name)
		if isFlag || s.rootPassword != nil && (name == envRootPassword || name == envRootPasswordFile) {
			names = append(names, name)
		}
	}
	return names
}

// lookup returns the value of a variable, and whether it is set, even to the empty string.
func lookup(env []string, name string) (value string, ok bool) {
	for _, entry := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}

// fromEnv returns the settings from environment variables. It warns about variables that are
// unknown or overridden by args.
func (p *parser) fromEnv(vars map[string]string, args []setting) []setting {
	var settings []setting
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		flag := p.all.Lookup(flagName(name))
		switch {
		case flag != nil && EnvName(flag.Name) == name && !askedFor(flag.Name):
			if given(args, flag) {
				p.warn("%s is ignored because --%s is given", name, flag.Name)
				continue
			}
			settings = append(settings, setting{flag, vars[name], "environment variable " + name})
		case toolingVariable.MatchString(name):
		case p.rootPassword != nil && (name == envRootPassword || name == envRootPasswordFile):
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
