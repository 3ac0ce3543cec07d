package command

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// mention is the place of a known flag in the arguments. The checks that must precede the parser work on mentions,
// because pflag takes any argument for a flag's value, even --help, and stops at a flag that is not declared.
type mention struct {
	flag *pflag.Flag
	// arg is the argument that names the flag.
	arg string
	// lacksValue is set for a flag that needs a value, and is followed by another flag or by nothing.
	lacksValue bool
}

// mentions returns the flags before "--" that are the command's own, --help or connection flags of etcdctl.
func (c *call) mentions(args []string) (found []mention) {
	known := newFlagSet()
	known.AddFlagSet(c.own)
	known.AddFlag(helpFlag())
	if !c.command.WrapsEtcdctl {
		known.AddFlagSet(connectionFlags())
	}
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		flag, needsValue := lookup(known, args[i])
		if flag == nil {
			continue
		}
		m := mention{flag: flag, arg: args[i]}
		m.lacksValue = needsValue && (i+1 == len(args) || isFlag(known, args[i+1], flag))
		if needsValue && !m.lacksValue {
			i++
		}
		found = append(found, m)
	}
	return found
}

func helpFlag() *pflag.Flag {
	f := newFlagSet()
	f.BoolP("help", "h", false, "Print this help and exit.")
	return f.Lookup("help")
}

// attachedFormat matches the one short flag that is usually written without a space, as in -wjson.
var attachedFormat = regexp.MustCompile(`^-w(simple|table|json|fields|protobuf)$`)

// lookup returns the flag that an argument names, or nil, and whether the next argument must be its value. Like etcd,
// it accepts -name for --name.
func lookup(f *pflag.FlagSet, arg string) (flag *pflag.Flag, needsValue bool) {
	spelled, _, hasValue := strings.Cut(attachedFormat.ReplaceAllString(arg, "-w=$1"), "=")
	switch name, hasDash := strings.CutPrefix(spelled, "-"); {
	case !hasDash:
	case len(name) == 1:
		flag = f.ShorthandLookup(name)
	default:
		flag = f.Lookup(strings.TrimPrefix(name, "-"))
	}
	return flag, flag != nil && !hasValue && flag.NoOptDefVal == ""
}

// longFlag matches the end of the flags, and a flag that may be misspelled.
var longFlag = regexp.MustCompile(`^(--[a-zA-Z][\w-]*(=|$)|--$|-[a-z][a-z-]+=)`)

// isFlag reports whether the argument after a flag is another flag instead of its value.
func isFlag(known *pflag.FlagSet, arg string, after *pflag.Flag) bool {
	flag, _ := lookup(known, arg)
	return flag != nil || longFlag.MatchString(arg) && !isSecret(after.Name)
}

// isSecret reports whether the named flag has a value that may be random text, and must not be printed.
func isSecret(name string) bool {
	return strings.HasSuffix(name, "password") || strings.HasSuffix(name, "token") || strings.HasSuffix(name, "user")
}

func asksForHelp(mentions []mention) bool {
	return slices.ContainsFunc(mentions, func(m mention) bool {
		_, value, hasValue := strings.Cut(m.arg, "=")
		return m.flag.Name == "help" && (!hasValue || isTrue(value))
	})
}

func isTrue(value string) bool {
	on, err := strconv.ParseBool(value)
	return on && err == nil
}

// checkValues returns an error if a flag lacks its value. It makes --prefix a switch instead if there may be a key.
func (c *call) checkValues(mentions []mention, args []string) error {
	mayBeKey := func(arg string) bool { return arg == "--" || arg == "-" || !strings.HasPrefix(arg, "-") }
	for _, m := range mentions {
		switch {
		case !m.lacksValue:
		case m.flag.Name == "prefix" && slices.ContainsFunc(args, mayBeKey):
			c.barePrefix, m.flag.NoOptDefVal = true, "true"
		default:
			return errNoValue(m.flag.Name)
		}
	}
	return nil
}

func errNoValue(flag string) error {
	return BadInput("flag needs an argument: --%s; write --%[1]s=VALUE if the value starts with a dash", flag)
}

// ignoreUnused warns about the connection flags that the command lacks, and declares them so that the parser skips
// them. A command with two clusters refuses those that it has for each cluster.
func (c *call) ignoreUnused(mentions []mention) error {
	usesPflag := c.command.Declare != nil && c.command.ConfigGroup == ""
	for _, m := range mentions {
		name := m.flag.Name
		switch {
		case name == "help" || c.own.Lookup(name) != nil:
			continue
		case c.own.Lookup("to-"+name) != nil:
			return BadInput("--%s does not say which cluster it is for: use --from-%[1]s or --to-%[1]s", name)
		case c.hasTwoClusters() && (name == "endpoints" || name == "discovery-srv"):
			return BadInput("--%s does not say which cluster it is for: use --from and --to", name)
		case usesPflag && strings.HasPrefix(m.arg, "-"+name): // pflag would read it as a group of short flags
			return BadInput("unknown flag: -%s; a long flag starts with two dashes", name)
		}
		c.warn("--%s is ignored, because this command has no use for it", name)
		// Only the spelling that was typed is declared, so that -d cannot swallow a mistyped -data-dir.
		flag := &pflag.Flag{Value: ignored{}, NoOptDefVal: m.flag.NoOptDefVal, Hidden: true}
		flag.Name, _, _ = strings.Cut(strings.TrimLeft(m.arg, "-"), "=")
		if len(flag.Name) == 1 {
			flag.Shorthand = flag.Name
		}
		if c.Flags.Lookup(flag.Name) == nil {
			c.Flags.AddFlag(flag)
		}
	}
	return nil
}

// ignored is the value of a flag that has no effect.
type ignored struct{}

func (ignored) Set(string) error { return nil }
func (ignored) String() string   { return "" }
func (ignored) Type() string     { return "ignored" }
