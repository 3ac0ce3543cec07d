package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
)

// call is one run of a command. Its steps fill in the Input.
type call struct {
	Input
	program Program
	command Command
	// own has the flags of the command. Input.Flags also has those that it only ignores.
	own *pflag.FlagSet
	// given lists the values of the flags in rising priority: those of HOLDFAST_ variables, then the arguments.
	given []setting
	// barePrefix is set if --prefix has no value, and must take the command's key.
	barePrefix bool
	// ignoresVariables is set if a configuration file supplies all flags.
	ignoresVariables bool
}

// setting is the value of a flag as the user wrote it.
type setting struct {
	flag  *pflag.Flag
	value string
	// variable names the variable that the value comes from, if any.
	variable string
}

// run runs a command that has Declare.
func (c *call) run(ctx context.Context, src config.Source) error {
	c.Flags, c.own = newFlagSet(), newFlagSet()
	c.ReadServerConfig = func(file string) (*pflag.FlagSet, error) {
		onlyFile := config.Source{Args: []string{"--config-file=" + file}, ReadFile: src.ReadFile}
		_, err := c.program.Settings.Parse(onlyFile)
		return c.program.Settings.Flags(), err
	}
	run := c.command.Declare(c.Flags)
	c.own.AddFlagSet(c.Flags)
	if c.command.WrapsEtcdctl && IsCompletion(src.Args) {
		c.Args = src.Args
		return run(ctx, c.Input)
	}
	err := c.parse(src)
	if errors.Is(err, pflag.ErrHelp) {
		return c.writeHelp()
	}
	if err != nil {
		return err
	}
	steps := []func() error{
		c.checkLacking, c.applyVariables, c.checkProtections, c.checkPaths, c.cleanEndpointsVariable,
	}
	if !c.command.WrapsEtcdctl { // etcdctl does these itself
		steps = append(steps, c.checkArguments, c.checkRequired, c.applyEtcdctlVariables)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return c.nameVariables(err)
		}
	}
	return c.nameVariables(run(ctx, c.Input))
}

// parse sets the flags and the positional arguments. It returns pflag.ErrHelp if the user asks for help.
func (c *call) parse(src config.Source) error {
	mentions := c.mentions(src.Args)
	if asksForHelp(mentions) && !c.command.WrapsEtcdctl {
		return pflag.ErrHelp
	}
	if err := c.checkValues(mentions, src.Args); err != nil {
		return err
	}
	if err := c.ignoreUnused(mentions); err != nil {
		return err
	}
	switch {
	case c.command.ConfigGroup != "":
		return c.parseAsConfig(src)
	case c.command.WrapsEtcdctl:
		c.parseForEtcdctl(src.Args)
		return nil
	}
	var refused error // of set, as opposed to pflag's own errors
	err := c.Flags.ParseAll(src.Args, func(flag *pflag.Flag, value string) error {
		refused = c.set(setting{flag: flag, value: value})
		return refused
	})
	c.Args = c.Flags.Args()
	prefixErr := c.moveKeyToPrefix(src.Args)
	switch {
	case err == nil:
		return prefixErr
	case errors.Is(err, pflag.ErrHelp):
		return err
	}
	return cmp.Or(c.checkArguments(), refused, BadInput("%v", RedactFlagError(err)))
}

// parseForEtcdctl reads the global flags among etcdctl's arguments, on which the rules for variables depend.
func (c *call) parseForEtcdctl(args []string) {
	c.Args = args
	c.Flags.AddFlag(helpFlag())
	c.Flags.ParseErrorsAllowlist.UnknownFlagsHandling = pflag.IgnoreUnknownFlag
	// etcdctl reports what is invalid.
	_ = c.Flags.ParseAll(args, func(flag *pflag.Flag, value string) error {
		_ = c.set(setting{flag: flag, value: value})
		return nil
	})
}

// parseAsConfig parses the flags of a command that has a ConfigGroup.
func (c *call) parseAsConfig(src config.Source) error {
	src.Env = nil // a Set would read a server's variables
	outcome, err := c.configSet(c.Flags).Parse(src)
	switch {
	case err != nil:
		return err
	case outcome.Help:
		return pflag.ErrHelp
	}
	c.ignoresVariables = outcome.File || outcome.Version
	c.own.VisitAll(func(flag *pflag.Flag) {
		if flag.Changed {
			c.given = append(c.given, setting{flag: flag, value: flag.Value.String()})
		}
	})
	return nil
}

func (c *call) configSet(flags *pflag.FlagSet) *config.Set {
	set := config.NewSet(c.program.Name + " " + c.name())
	set.Group(c.command.ConfigGroup, func(f *pflag.FlagSet) { f.AddFlagSet(flags) })
	return set
}

// set assigns a value to a flag, and records where it comes from.
func (c *call) set(s setting) (err error) {
	if s.variable == "" {
		c.given = append(c.given, s)
	} else {
		c.given = slices.Insert(c.given, 0, s)
	}
	if hasEndpoints(s.flag) && c.own.Lookup(s.flag.Name) != nil {
		if s.value, err = WithoutCredentials(s.value); err != nil {
			return err
		}
	}
	if err := c.Flags.Set(s.flag.Name, s.value); err != nil {
		return BadInput("%v", RedactFlagError(err))
	}
	return nil
}

// find returns the last setting of the named flag of the command, or nil.
func (c *call) find(name string) *setting {
	for i, s := range slices.Backward(c.given) {
		if s.flag == c.own.Lookup(name) {
			return &c.given[i]
		}
	}
	return nil
}

func (c *call) isGiven(name string) bool { return c.find(name) != nil }

// moveKeyToPrefix makes the last key among the positional arguments the value of a --prefix that is written as
// etcdctl's switch.
func (c *call) moveKeyToPrefix(args []string) error {
	prefix := c.find("prefix")
	if prefix == nil || prefix.value != "true" || !c.barePrefix && !slices.Contains(args, "--prefix=true") {
		return nil
	}
	for i, arg := range slices.Backward(c.Args) {
		excludes := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(arg) }
		if !slices.ContainsFunc(notKeys.of(prefix.flag), excludes) {
			c.Args = slices.Concat(c.Args[:i], c.Args[i+1:])
			return c.set(setting{flag: prefix.flag, value: arg})
		}
	}
	if c.barePrefix {
		return errNoValue("prefix")
	}
	return nil
}

// checkArguments returns an error for positional arguments that the command does not take.
func (c *call) checkArguments() error {
	switch cmd := c.command; {
	case cmd.CheckArguments != nil:
		if err := cmd.CheckArguments(c.Flags); err != nil {
			return BadInput("%v", err)
		}
	case len(c.Args) > 0 && cmd.Argument == "":
		return BadInput("%s %s", c.name(), cmp.Or(cmd.NoArguments, "takes only flags"))
	case len(c.Args) > 1 && cmd.Required == "":
		return BadInput("%s takes one %s, but got %d arguments; quote a value that has spaces",
			c.name(), cmd.Argument, len(c.Args))
	}
	return nil
}

func (c *call) checkRequired() error {
	if c.command.Required != "" && c.command.CheckArguments == nil && len(c.Args) != 1 {
		return BadInput("%s requires exactly one argument, %s", c.name(), c.command.Required)
	}
	return nil
}

const variablesHelp = `
Each flag --some-flag also has a variable HOLDFAST_SOME_FLAG, unless it confirms or forces an action.
`

func (c *call) writeHelp() (err error) {
	cmd := c.command
	if cmd.ConfigGroup != "" {
		err = c.configSet(cmd.flags()).WriteHelp(c.Stdout)
	} else {
		usage := c.name() + strings.TrimPrefix(cmd.use(), cmd.Name) + " [flags]"
		if cmd.Usage != "" {
			usage = c.name() + " " + cmd.Usage
		}
		_, err = fmt.Fprintf(c.Stdout, "Usage: %s %s\n\n%s\n\n%s",
			c.program.Name, usage, cmp.Or(cmd.Details, cmd.Summary), cmd.flags().FlagUsagesWrapped(helpColumns))
	}
	if err == nil {
		_, err = io.WriteString(c.Stdout, variablesHelp)
	}
	return err
}

// name returns the words after the program's name, such as "backup list".
func (c *call) name() string { return strings.Join(c.Path, " ") }

func (c *call) warn(format string, args ...any) {
	fmt.Fprintf(c.Stderr, "%s: warning: %s\n", c.program.Name, fmt.Sprintf(format, args...))
}
