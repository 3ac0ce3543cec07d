package config

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// parseArgs parses the arguments without setting any flag, because a configuration file may
// override all of them. Like etcd, it accepts -name for --name.
func (p *parser) parseArgs(args []string) (settings []setting) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" && i+1 == len(args) {
			break
		}
		if arg == "--" {
			p.stray(args[i+1])
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			p.stray(arg)
			continue
		}
		spelled, value, hasValue := strings.Cut(arg, "=")
		name := strings.TrimPrefix(spelled[1:], "-")
		if name == "h" {
			name = flagHelp
		}
		flag, more := p.all.Lookup(name), i+1 < len(args)
		switch {
		case flag == nil:
			p.problem("unknown flag: %s (%s)", redactValue(spelled), p.hint(name))
			if !hasValue && more && !strings.HasPrefix(args[i+1], "-") {
				i++ // presumably its value
			}
			continue
		case hasValue:
		case flag.NoOptDefVal != "":
			value = flag.NoOptDefVal
		case more:
			i++
			value = args[i]
			next, _, _ := strings.Cut(value, "=")
			if other, isFlag := strings.CutPrefix(next, "--"); isFlag && p.all.Lookup(other) != nil {
				// An error would stop a member that has been running with this value.
				p.warn("--%s has taken the flag %s for its value, as in etcd: give it a value", name, next)
			}
		default:
			p.problem("flag --%s needs a value (see --help)", name)
			continue
		}
		settings = append(settings, setting{flag, value, "--" + name})
	}
	return settings
}

// hint returns advice for an unknown flag, which names the only similar one if there is one.
func (p *parser) hint(unknown string) string {
	const lengthMin, editsMax = 6, 2
	names := &cobra.Command{SuggestionsMinimumDistance: editsMax}
	p.all.VisitAll(func(f *pflag.Flag) {
		names.AddCommand(&cobra.Command{Use: f.Name, Hidden: f.Hidden, Run: func(*cobra.Command, []string) {}})
	})
	if similar := names.SuggestionsFor(unknown); len(similar) == 1 && len(unknown) >= lengthMin {
		return "did you mean --" + similar[0] + "?"
	}
	return "see --help"
}

func (p *parser) stray(arg string) {
	p.problem("unexpected argument %q: flags start with --, and lists must not contain spaces (see --help)", redactValue(arg))
}
