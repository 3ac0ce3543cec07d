package config

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/failure"
)

// The flags that every Set has.
const (
	flagConfigFile = "config-file"
	flagVersion    = "version"
	flagHelp       = "help"
)

// Set holds the flags of one program. Declare flags with Group, call Parse once, then read the flag
// variables.
type Set struct {
	program  string
	all      *pflag.FlagSet
	groups   []*group
	summary  string
	commands []command
	etcds    *pflag.FlagSet // see standing; the service's own flags take precedence

	configFile    string
	help, version bool
}

// group is a section of the help text and its flags.
type group struct {
	title string
	flags *pflag.FlagSet
}

// NewSet returns a Set with only the general flags. program is the name shown in the help text.
func NewSet(program string) *Set {
	s := &Set{program: program, all: newFlagSet(program), etcds: standing()}
	s.Group("General", func(f *pflag.FlagSet) {
		f.StringVar(&s.configFile, flagConfigFile, "",
			"Read all settings from this YAML `file` and ignore other flags and environment variables. Its keys are the flag names.")
		f.BoolVar(&s.version, flagVersion, false, "Print version information and exit.")
		f.BoolVarP(&s.help, flagHelp, "h", false, "Print this help and exit.")
	})
	return s
}

func newFlagSet(name string) *pflag.FlagSet {
	f := pflag.NewFlagSet(name, pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.Usage = func() {}
	return f
}

// Group declares flags under a heading in the help text. Groups are printed in declaration order,
// each with its flags sorted. It panics if declare defines a name twice.
func (s *Set) Group(title string, declare func(flags *pflag.FlagSet)) {
	g := &group{title: title, flags: newFlagSet(title)}
	declare(g.flags)
	s.groups = append(s.groups, g)
	s.all.AddFlagSet(g.flags)
}

// Flags returns the flags declared with Group, without the etcd flags that are merely accepted.
func (s *Set) Flags() *pflag.FlagSet {
	flags := newFlagSet(s.program)
	for _, g := range s.groups {
		flags.AddFlagSet(g.flags)
	}
	return flags
}

// Source supplies the settings to parse.
type Source struct {
	// Args are the arguments after the program name and any subcommand.
	Args []string
	// Env is the environment, as "NAME=value" strings.
	Env []string
	// ReadFile reads the configuration file.
	ReadFile func(name string) ([]byte, error)
}

// Process returns a Source with the given arguments and the process's environment and file system.
func Process(args []string) Source {
	return Source{Args: args, Env: os.Environ(), ReadFile: os.ReadFile}
}

// Outcome is the result of Parse, apart from the flag values.
type Outcome struct {
	// Help and Version report that --help or --version was given. No flag is set in that case.
	Help, Version bool
	// Warnings describes the ignored settings, one log line each.
	Warnings []string
	// File reports whether a configuration file was read.
	File bool
	// Given lists, sorted, the flags that were set by an argument, variable or file key.
	Given []string
}

// Has reports whether the flag was set by an argument, variable or file key.
func (o Outcome) Has(flag string) bool { return slices.Contains(o.Given, flag) }

// setting is a value that has yet to be assigned to a flag. from describes its origin for error
// messages.
type setting struct {
	flag  *pflag.Flag
	value string
	from  string
}

// Parse sets the declared flags from src. The error is of kind failure.Config and lists every
// invalid or unsupported value.
func (s *Set) Parse(src Source) (Outcome, error) {
	s.all.AddFlagSet(s.etcds)
	args, err := s.parseArgs(src.Args)
	if err != nil {
		return Outcome{}, err
	}
	for _, a := range args {
		switch {
		case a.flag.Name == flagHelp && a.value == "true":
			return Outcome{Help: true}, nil
		case a.flag.Name == flagVersion && a.value == "true":
			return Outcome{Version: true}, nil
		}
	}
	var out Outcome
	settings, err := s.gather(args, src, &out)
	if err != nil {
		return Outcome{}, err
	}
	var problems, refused []string
	for _, set := range settings {
		if s.isEtcds(set.flag) {
			if !set.stands() {
				refused = append(refused, set.refusal())
			}
			continue
		}
		if !utf8.ValidString(set.value) && set.flag.Name != "data-dir" { // names and addresses are stored and sent as text
			problems = append(problems, fmt.Sprintf("invalid value %q for %s: it is not UTF-8", redactValue(set.value), set.from))
			continue
		}
		if err := set.flag.Value.Set(set.value); err != nil {
			problems = append(problems, fmt.Sprintf("invalid value %q for %s: %s", redactValue(set.value), set.from, flatten(err.Error())))
			continue
		}
		set.flag.Changed = true
		out.Given = append(out.Given, set.flag.Name)
	}
	if len(refused) > 0 {
		problems = append(problems, "these etcd settings need features that Holdfast does not support yet: "+strings.Join(refused, ", "))
	}
	if len(problems) > 0 {
		return Outcome{}, bad("%s", strings.Join(problems, "; "))
	}
	slices.Sort(out.Given)
	out.Given = slices.Compact(out.Given)
	return out, nil
}

// isEtcds reports whether flag is an etcd flag that the service does not declare.
func (s *Set) isEtcds(flag *pflag.Flag) bool { return s.etcds.Lookup(flag.Name) == flag }

// gather returns the settings from the configuration file if there is one, and otherwise those from
// the environment and the arguments.
func (s *Set) gather(args []setting, src Source, out *Outcome) ([]setting, error) {
	vars := environment(src.Env)
	file := vars[EnvName(flagConfigFile)]
	for _, a := range args {
		if a.flag.Name == flagConfigFile {
			file = a.value
		}
	}
	if file != "" {
		for _, a := range args {
			if a.flag.Name != flagConfigFile {
				out.Warnings = append(out.Warnings, "--"+a.flag.Name+" is ignored because a configuration file is given")
			}
		}
		out.File = true
		return s.fromFile(file, src.ReadFile)
	}
	return append(s.fromEnv(vars, args, out), args...), nil
}

// bad returns the error for bad input, with credentials masked.
func bad(format string, args ...any) error {
	return failure.New(failure.Config, Redact(fmt.Sprintf(format, args...)))
}
