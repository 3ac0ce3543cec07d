package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// setting is a value that has yet to be assigned to a flag. from describes its origin for messages.
type setting struct {
	flag  *pflag.Flag
	value string
	from  string
}

// parser holds the state of one call of Parse. It continues after a problem, so that one run reports all of them.
type parser struct {
	*Set
	out      Outcome
	problems []error
}

func (p *parser) problem(format string, args ...any) {
	p.problems = append(p.problems, bad(format, args...))
}

func (p *parser) warn(format string, args ...any) {
	p.out.Warnings = append(p.out.Warnings, fmt.Sprintf(format, args...))
}

// Parse sets the declared flags from src. The error is of kind failure.Config and lists every
// unknown, invalid or refused setting.
func (s *Set) Parse(src Source) (Outcome, error) {
	s.all.AddFlagSet(s.etcds)
	p := &parser{Set: s}
	args := p.parseArgs(src.Args)
	for _, a := range args {
		if askedFor(a.flag.Name) && a.value == "true" && len(p.problems) == 0 {
			s.helpAll = a.flag.Name == flagHelpAll
			return Outcome{Help: a.flag.Name != flagVersion, Version: a.flag.Name == flagVersion}, nil
		}
	}
	for _, set := range p.rename(p.gather(args, src)) {
		if s.isEtcds(set.flag) {
			p.ignore(set)
		} else {
			p.assign(set)
		}
	}
	if len(p.problems) == 0 { // an invalid value leaves its flag off too
		p.checkProtections(args, src.Env)
	}
	if s.rootPassword != nil {
		p.readRootPassword(src)
	}
	if err := Join(p.problems...); err != nil {
		return Outcome{}, err
	}
	slices.Sort(p.out.Given)
	p.out.Given = slices.Compact(p.out.Given)
	return p.out, nil
}

// gather returns the settings from the configuration file if there is one, and otherwise those from
// the environment and the arguments.
func (p *parser) gather(args []setting, src Source) []setting {
	vars := environment(src.Env)
	file := vars[EnvName(flagConfigFile)]
	for _, a := range args {
		if a.flag.Name == flagConfigFile {
			file = a.value
		}
	}
	if file == "" {
		return append(p.fromEnv(vars, args), args...)
	}
	for _, a := range args {
		if a.flag.Name != flagConfigFile {
			p.warn("--%s is ignored because a configuration file is given", a.flag.Name)
		}
	}
	p.out.File = true
	return p.fromFile(file, src.ReadFile)
}

// assign sets a flag that the program declares.
func (p *parser) assign(set setting) {
	flag, value := set.flag, set.value
	if !utf8.ValidString(value) && !strings.HasSuffix(flag.Name, "-dir") { // names and addresses are stored and sent as text
		p.invalid(set, "it is not UTF-8")
		return
	}
	if isBool(flag) {
		value = strings.ToLower(value)
	}
	if err := flag.Value.Set(value); err != nil {
		p.invalid(set, flatten(err.Error()))
		return
	}
	if gates, ok := flag.Value.(*FeatureGates); ok {
		p.out.Warnings = append(p.out.Warnings, gates.notes...)
	}
	flag.Changed = true
	p.out.Given = append(p.out.Given, flag.Name)
}

func (p *parser) invalid(set setting, reason string) {
	p.problem("invalid value %q for %s: %s", redactFlag(set.flag.Name, set.value), set.from, reason)
}

func isBool(flag *pflag.Flag) bool { return flag.Value.Type() == "bool" }

// Join combines the errors of independent checks into one line of kind failure.Config. It returns
// nil if all are nil.
func Join(errs ...error) error {
	var texts []string
	var last error
	for _, err := range errs {
		if err != nil && !slices.Contains(texts, err.Error()) {
			texts, last = append(texts, err.Error()), err
		}
	}
	if len(texts) <= 1 {
		return last
	}
	return failure.New(failure.Config, strings.Join(texts, "; "))
}

// bad returns the error for bad input, with credentials masked.
func bad(format string, args ...any) error {
	return failure.New(failure.Config, Redact(fmt.Sprintf(format, args...)))
}
