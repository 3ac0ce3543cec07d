package config

import (
	"io"
	"os"
	"slices"

	"github.com/spf13/pflag"
)

// The flags that every Set has.
const (
	flagConfigFile = "config-file"
	flagVersion    = "version"
	flagHelp       = "help"
)

// flagHelpAll exists in a Set that has CommonFlags.
const flagHelpAll = "help-all"

// Set holds the flags of one program. Declare flags with Group, call Parse once, then read the flag
// variables.
type Set struct {
	program  string
	all      *pflag.FlagSet
	groups   []*group
	summary  string
	examples string
	commands []command
	common   []string       // see CommonFlags
	etcds    *pflag.FlagSet // all of etcd's flags; the service's own flags take precedence
	helpAll  bool
	// rootPassword is nil unless the program has called DeclareRootPassword.
	rootPassword *string
}

// group is a section of the help text and its flags.
type group struct {
	title string
	flags *pflag.FlagSet
}

// NewSet returns a Set with only the general flags. program is the name shown in the help text.
func NewSet(program string) *Set {
	s := &Set{program: program, all: newFlagSet(program), etcds: etcdFlagSet()}
	s.Group("General", func(f *pflag.FlagSet) {
		f.String(flagConfigFile, "",
			"Read all settings from this YAML `file` and ignore other flags and environment variables. Its keys are the flag names.")
		f.Bool(flagVersion, false, "Print version information and exit.")
		f.BoolP(flagHelp, "h", false, "Print this help and exit.")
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
	// MemoryLimit is the memory, in bytes, of a program that shares its process with others. With 0, the program
	// follows the runtime's limit.
	MemoryLimit int64
}

// Process returns a Source with the given arguments and the process's environment and file system.
func Process(args []string) Source {
	return Source{Args: args, Env: os.Environ(), ReadFile: os.ReadFile}
}

// Outcome is the result of Parse, apart from the flag values.
type Outcome struct {
	// Help and Version report that --help or --version was given. No flag is set in that case.
	Help, Version bool
	// Warnings describes the ignored and deprecated settings, one log line each.
	Warnings []string
	// File reports whether a configuration file was read.
	File bool
	// Given lists, sorted, the flags that were set by an argument, variable or file key.
	Given []string
}

// Has reports whether the flag was set by an argument, variable or file key.
func (o Outcome) Has(flag string) bool { return slices.Contains(o.Given, flag) }

// isEtcds reports whether flag is an etcd flag that the service does not declare.
func (s *Set) isEtcds(flag *pflag.Flag) bool { return s.etcds.Lookup(flag.Name) == flag }
