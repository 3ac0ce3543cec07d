package config

import (
	"fmt"
	"io"
	"strings"
)

// command is an entry in the help text's list of subcommands.
type command struct{ name, summary string }

// Summary sets the sentence that follows the usage lines in the help text.
func (s *Set) Summary(text string) { s.summary = text }

// Examples sets the lines that precede the list of subcommands in the help text.
func (s *Set) Examples(text string) { s.examples = text }

// Command lists a subcommand in the help text. The program dispatches it before parsing flags.
func (s *Set) Command(name, summary string) { s.commands = append(s.commands, command{name, summary}) }

// CommonFlags limits the flags in the help text to the named ones, in that order, and adds the flag --help-all for
// the full list. Without names, the help text has all flags. The named flags must be declared before WriteHelp
// is called.
func (s *Set) CommonFlags(names ...string) {
	s.common = names
	general := s.groups[0].flags
	general.BoolVar(&s.helpAll, flagHelpAll, false, "Print this help with all flags, and exit.")
	s.all.AddFlagSet(general)
}

// WriteHelp writes the usage lines, the subcommands and all flags by group. If the Set has CommonFlags, it writes only
// those, unless Parse has found --help-all.
func (s *Set) WriteHelp(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage: %s [flags]\n", s.program)
	if len(s.commands) > 0 {
		fmt.Fprintf(&b, "       %s COMMAND [flags]\n", s.program)
	}
	if s.summary != "" {
		fmt.Fprintf(&b, "\n%s\n", s.summary)
	}
	if s.examples != "" {
		fmt.Fprintf(&b, "\nExamples:\n%s", s.examples)
	}
	if len(s.commands) > 0 {
		b.WriteString("\nCommands:\n")
	}
	for _, c := range s.commands {
		fmt.Fprintf(&b, "  %-18s %s\n", c.name, c.summary)
	}
	if len(s.common) > 0 && !s.helpAll {
		s.writeCommonFlags(&b)
	} else {
		s.writeAllFlags(&b)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (s *Set) writeCommonFlags(b *strings.Builder) {
	flags := newFlagSet(s.program)
	flags.SortFlags = false
	for _, name := range s.common {
		flags.AddFlag(s.all.Lookup(name))
	}
	fmt.Fprintf(b, "\nCommon flags:\n%s", flags.FlagUsagesWrapped(helpColumns))
	fmt.Fprintf(b, "\nRun \"%s --%s\" for all flags, and for the environment variables that set them.\n", s.program, flagHelpAll)
}

func (s *Set) writeAllFlags(b *strings.Builder) {
	for _, g := range s.groups {
		// The general flags are declared first but printed last.
		if g != s.groups[0] {
			fmt.Fprintf(b, "\n%s:\n%s", g.title, g.flags.FlagUsagesWrapped(helpColumns))
		}
	}
	fmt.Fprintf(b, "\n%s:\n%s", s.groups[0].title, s.groups[0].flags.FlagUsagesWrapped(helpColumns))
	if !strings.Contains(s.program, " ") { // subcommands have other variables
		b.WriteString(sourcesHelp)
	}
}

const sourcesHelp = `
Each flag can also be set by an environment variable: ETCD_NAME if etcd has the flag, and HOLDFAST_NAME otherwise,
where NAME is the flag's name in upper case with _ for -. A flag overrides its variable. With --config-file, all other
flags and variables are ignored. Other flags of etcd 3.5 to 3.7 are accepted with a warning that names their successor
or explains why they have no effect.
`

// helpColumns is the width of the help text.
const helpColumns = 120
