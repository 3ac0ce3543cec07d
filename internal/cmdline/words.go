package cmdline

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// word is a positional argument, or a flag with its value.
type word struct {
	// text holds the one or two arguments that the command gets.
	text       []string
	positional bool
	// flag is nil unless the word is a flag of the command, or a connection flag of etcdctl.
	flag  *pflag.Flag
	value string
	// lacksValue is set for a flag that needs a value, and is followed by another flag or by nothing.
	lacksValue bool
	// variable names the variable that the word comes from, if any.
	variable string
}

// split divides the arguments into words.
func (c *call) split(args []string) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			c.words = append(c.words, word{text: []string{arg}})
			for _, rest := range args[i+1:] {
				c.words = append(c.words, word{text: []string{rest}, positional: true})
			}
			return
		}
		w := word{text: []string{arg}, positional: len(arg) < 2 || arg[0] != '-'}
		var hasValue bool
		w.flag, w.value, hasValue = c.lookup(arg)
		switch {
		case w.flag == nil, hasValue:
		case w.flag.NoOptDefVal != "":
			w.value = w.flag.NoOptDefVal
		case i+1 == len(args) || c.isFlag(args[i+1], w.flag):
			w.lacksValue = true
		default:
			i++
			w.value = args[i]
			w.text = append(w.text, w.value)
		}
		c.words = append(c.words, w)
	}
}

// lookup returns the flag that an argument names, or nil, and the value within the argument.
func (c *call) lookup(arg string) (flag *pflag.Flag, value string, hasValue bool) {
	if flag, value, hasValue = lookupIn(c.flags, arg); flag != nil || c.passesOn() {
		return flag, value, hasValue
	}
	return lookupIn(connectionFlags(), arg)
}

// attachedFormat matches the one short flag that is usually written without a space, as in -wjson.
var attachedFormat = regexp.MustCompile(`^-w(simple|table|json|fields|protobuf)$`)

// lookupIn is call.lookup for one set. Like etcd, it accepts -name for --name.
func lookupIn(f *pflag.FlagSet, arg string) (flag *pflag.Flag, value string, hasValue bool) {
	spelled, value, hasValue := strings.Cut(attachedFormat.ReplaceAllString(arg, "-w=$1"), "=")
	name, isFlag := strings.CutPrefix(spelled, "-")
	switch {
	case !isFlag:
		return nil, "", false
	case len(name) == 1:
		return f.ShorthandLookup(name), value, hasValue
	}
	return f.Lookup(strings.TrimPrefix(name, "-")), value, hasValue
}

// longFlag matches the end of the flags, and a flag that may be misspelled.
var longFlag = regexp.MustCompile(`^(--[a-zA-Z][\w-]*(=|$)|--$|-[a-z][a-z-]+=)`)

// isFlag reports whether the argument after a flag is another flag instead of its value.
func (c *call) isFlag(arg string, after *pflag.Flag) bool {
	if flag, _, _ := c.lookup(arg); flag != nil {
		return true
	}
	return longFlag.MatchString(arg) && !isSecret(after.Name)
}

// isSecret reports whether the named flag has a value that may be random text, and must not be printed.
func isSecret(name string) bool {
	return strings.HasSuffix(name, "password") || strings.HasSuffix(name, "token") || strings.HasSuffix(name, "user")
}

func textOf(words []word) (args []string) {
	for _, w := range words {
		args = append(args, w.text...)
	}
	return args
}

// setFlags sets the flags that the words name, and leaves the positional arguments in f.Args. From the first word
// that is neither, such as "--" or a misspelled flag, pflag takes over, so that the errors are pflag's.
func setFlags(f *pflag.FlagSet, words []word) error {
	var positional []string
	for i, w := range words {
		switch {
		case w.positional:
			positional = append(positional, w.text...)
		case w.flag == nil || f.Lookup(w.flag.Name) == nil || w.isOdd():
			return f.Parse(append(positional, textOf(words[i:])...))
		default:
			if err := f.Set(w.flag.Name, w.value); err != nil {
				return cmp.Or(f.Parse(positional), err)
			}
		}
	}
	return f.Parse(positional)
}

// isOdd reports whether a flag is written as -name or -n=, which pflag reads in another way than split.
func (w word) isOdd() bool {
	return strings.HasPrefix(w.text[0], "-"+w.flag.Name) || w.text[0] == "-"+w.flag.Shorthand+"="
}

// find returns the last word of the named flag, or nil.
func (c *call) find(name string) *word {
	for i, w := range slices.Backward(c.words) {
		if w.flag != nil && w.flag.Name == name {
			return &c.words[i]
		}
	}
	return nil
}

func (c *call) given(name string) bool { return c.find(name) != nil }

// isOn reports whether the arguments turn a switch on.
func (c *call) isOn(name string) bool {
	w := c.find(name)
	return w != nil && isTrue(w.value)
}

func isTrue(value string) bool {
	on, err := strconv.ParseBool(value)
	return on && err == nil
}

// checkValues returns an error if a flag lacks its value, except for a --prefix that can take the command's key.
func (c *call) checkValues() error {
	if prefix := c.find("prefix"); prefix != nil && (prefix.lacksValue || prefix.text[0] == "--prefix=true") {
		c.moveKeyTo(prefix)
	}
	for _, w := range c.words {
		if w.lacksValue {
			return BadInput("flag needs an argument: --%s; write --%[1]s=VALUE if the value starts with a dash",
				w.flag.Name)
		}
	}
	return nil
}

// moveKeyTo makes the last key among the positional arguments the value of a flag.
func (c *call) moveKeyTo(prefix *word) {
	for i, w := range slices.Backward(c.words) {
		excludes := func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(w.text[0]) }
		if w.positional && !slices.ContainsFunc(notKeys.of(prefix.flag), excludes) {
			*prefix = flagWord(prefix.flag, w.text[0])
			c.words = slices.Delete(c.words, i, i+1)
			return
		}
	}
}

func flagWord(flag *pflag.Flag, value string) word {
	return word{text: []string{"--" + flag.Name + "=" + value}, flag: flag, value: value}
}
