package config

import (
	"errors"
	"strings"

	"github.com/spf13/pflag"
)

// parseArgs parses the arguments without setting any flag, because a configuration file may
// override all of them.
func (s *Set) parseArgs(args []string) ([]setting, error) {
	var settings []setting
	err := s.all.ParseAll(s.doubleDashes(args), func(flag *pflag.Flag, value string) error {
		settings = append(settings, setting{flag, value, "--" + flag.Name})
		return nil
	})
	var unknown *pflag.NotExistError
	var missing *pflag.ValueRequiredError
	switch {
	case errors.Is(err, pflag.ErrHelp):
		return []setting{{s.all.Lookup(flagHelp), "true", ""}}, nil
	case errors.As(err, &unknown):
		name := unknown.GetSpecifiedName()
		if shorts := unknown.GetSpecifiedShortnames(); shorts != "" {
			return nil, bad("unknown flag: -%s (see --help)", shorts)
		}
		return nil, bad("unknown flag: --%s (see --help)", name)
	case errors.As(err, &missing):
		return nil, bad("flag --%s needs a value (see --help)", missing.GetFlag().Name)
	case err != nil:
		return nil, bad("%s (see --help)", err)
	}
	if rest := s.all.Args(); len(rest) > 0 {
		return nil, bad("unexpected argument %q: flags start with --, and lists must not contain spaces (see --help)", redactValue(rest[0]))
	}
	return settings, nil
}

// doubleDashes rewrites -name, which etcd also accepts, to --name. It leaves flag values that begin
// with a dash unchanged.
func (s *Set) doubleDashes(args []string) []string {
	out := make([]string, 0, len(args))
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			return append(out, args[i:]...)
		}
		if len(arg) > 2 && arg[0] == '-' && arg[1] != '-' {
			arg = "-" + arg
		}
		out = append(out, arg)
		if s.takesNext(arg) && i+1 < len(args) {
			i++
			out = append(out, args[i])
		}
	}
	return out
}

// takesNext reports whether arg is a flag that takes the next argument as its value.
func (s *Set) takesNext(arg string) bool {
	name, dashed := strings.CutPrefix(arg, "--")
	if !dashed || strings.Contains(name, "=") {
		return false
	}
	flag := s.all.Lookup(name)
	return flag != nil && flag.NoOptDefVal == ""
}
