package command

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
)

// The prefixes of variables.
const (
	ours    = "HOLDFAST_"
	etcd    = "ETCD_"
	etcdctl = "ETCDCTL_"
)

// VariableName returns the name of a flag's variable with a prefix such as "ETCDCTL_".
func VariableName(prefix, flag string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// Getenv returns the value of a variable in env, or "". As for a server, an empty one counts as unset.
func Getenv(env []string, name string) string {
	for _, entry := range env {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

func (c *call) get(name string) string { return Getenv(c.Env, name) }

// applyVariables applies the variables of the command's flags, and warns about those that have no effect.
func (c *call) applyVariables() error {
	for _, entry := range slices.Sorted(slices.Values(c.Env)) {
		name, value, _ := strings.Cut(entry, "=")
		prefix, suffix, _ := strings.Cut(name, "_")
		prefix += "_"
		if value == "" || prefix != ours && prefix != etcd && prefix != etcdctl {
			continue
		}
		flagName := strings.ToLower(strings.ReplaceAll(suffix, "_", "-"))
		flag := c.own.Lookup(flagName)
		switch {
		case serviceLink.MatchString(name) && strings.HasPrefix(value, "tcp://"): // not meant for a flag such as --port
		case c.isServers(name, flagName):
			if flag != nil && !c.isGiven(flagName) && globalFlags().Lookup(flagName) == nil {
				c.warn("%s configures a server, and this command ignores it: use --%s", name, flagName)
			}
		case prefix == ours && flag != nil && name == VariableName(ours, flagName):
			if err := c.apply(flag, name, value); err != nil {
				return err
			}
		case prefix == etcdctl && c.command.WrapsEtcdctl && flagName != "password-file": // etcdctl reports its own
		case name == "ETCDCTL_WRITE_OUT":
			if flag != nil && !c.isGiven(flagName) && c.get("HOLDFAST_WRITE_OUT") == "" && ignoresFormat(flag, value) {
				c.warn("%s is %q, which this command ignores: use --write-out", name, value)
			}
		case prefix == etcd && (c.isGiven(flagName) || flag == nil && c.command.WrapsEtcdctl):
			// Scripts keep their own settings in such variables, as in --endpoints=$ETCD_ENDPOINTS.
		case !c.isKnown(prefix, name, flagName):
			c.warnUnknown(name, flag)
		}
	}
	return nil
}

// checkProtections returns an error if a flag that protects something is empty, or its variable is. A script that
// passes an unset variable of its own would otherwise go without the protection.
func (c *call) checkProtections() (err error) {
	c.own.VisitAll(func(flag *pflag.Flag) {
		if !config.IsProtection(flag.Name) {
			return
		}
		if s := c.find(flag.Name); s != nil {
			if s.value == "" {
				err = config.EmptyProtection("--" + flag.Name)
			}
			return
		}
		variables := []string{VariableName(ours, flag.Name)}
		if connectionFlags().Lookup(flag.Name) != nil {
			variables = append(variables, VariableName(etcdctl, flag.Name))
		}
		for _, variable := range variables {
			if slices.Contains(c.Env, variable+"=") {
				err = config.EmptyProtection(variable)
			}
		}
	})
	return err
}

// ignoresFormat reports whether a command prints another format than ETCDCTL_WRITE_OUT asks for.
func ignoresFormat(flag *pflag.Flag, format string) bool {
	if ownFormat.of(flag) != nil {
		return format != flag.DefValue
	}
	return !slices.Contains([]string{"simple", "table", "json"}, format)
}

// checkLacking reports the variables that the user could expect to apply, although the command lacks their flags.
func (c *call) checkLacking() error {
	dryRun := c.own.Lookup("dry-run") == nil && isTrue(c.get("HOLDFAST_DRY_RUN"))
	switch {
	case dryRun && c.hasTwoClusters():
		return BadInput("HOLDFAST_DRY_RUN is set, but this command has no dry run: unset it")
	case dryRun && c.command.WrapsEtcdctl:
		c.warn("HOLDFAST_DRY_RUN is ignored, because this command has no dry run")
	}
	return nil
}

// passwordGiven returns the flag or variable that already gives the password which the named flag would give, or "".
// With two passwords, a command would stop, or take all of NAME:PASSWORD for the user's name.
func (c *call) passwordGiven(flag string) string {
	cluster, ok := strings.CutSuffix(strings.TrimSuffix(flag, "-file"), "password")
	switch user := c.find(cluster + "user"); {
	case !ok:
		return ""
	case c.isGiven(cluster + "password"):
		return "--" + cluster + "password"
	case c.isGiven(cluster + "password-file"):
		return "--" + cluster + "password-file"
	case user != nil && strings.Contains(user.value, ":"):
		return "--" + cluster + "user"
	case user == nil && strings.Contains(c.get(VariableName(ours, cluster+"user")), ":"):
		return VariableName(ours, cluster+"user")
	case user == nil && cluster == "" && strings.Contains(c.get("ETCDCTL_USER"), ":"):
		return "ETCDCTL_USER"
	}
	return ""
}

// unknownVariable is the warning of package config.
const unknownVariable = "environment variable %s is unknown and ignored"

func (c *call) warnUnknown(name string, similar *pflag.Flag) {
	hint := ""
	if similar != nil {
		hint = "; the variable of --" + similar.Name + " is " + VariableName(ours, similar.Name)
	}
	c.warn(unknownVariable+"%s", name, hint)
}

// isServers reports whether the program's server, or etcd, reads a variable that is not meant for commands too.
func (c *call) isServers(name, flag string) bool {
	const shared = "bump-revision" // a force, a restore and a promotion mean the same by it
	return config.EnvName(flag) == name && flag != shared &&
		(strings.HasPrefix(name, etcd) || c.program.Settings.Flags().Lookup(flag) != nil)
}

// serviceLink matches the variables that Kubernetes derives from a Service with a name such as holdfast or etcd.
var serviceLink = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)$`)

// setByEtcdctl matches the variables that "lock" and "watch" set for the command that they run.
var setByEtcdctl = regexp.MustCompile(`^ETCD_(LOCK_(KEY|REV)|WATCH_(REVISION|EVENT_TYPE|KEY|VALUE))$`)

// isKnown reports whether a variable belongs to another command or program.
func (c *call) isKnown(prefix, name, flag string) bool {
	switch {
	case serviceLink.MatchString(name), setByEtcdctl.MatchString(name):
		return true
	case name != VariableName(prefix, flag):
		return false
	case prefix == etcdctl:
		others := []string{"api", "watch-key", "watch-range-end"}
		return slices.Contains(others, flag) || globalFlags().Lookup(flag) != nil && flag != "password-file"
	}
	return prefix == ours && anyHas(c.program.Commands, flag) || knownToServers(name)
}

// knownToServers reports whether a server would recognize a variable, also as one of another program.
func knownToServers(name string) bool {
	outcome, _ := config.NewSet("").Parse(config.Source{Env: []string{name + "=1"}}) // only a known one can be invalid
	return !slices.Contains(outcome.Warnings, fmt.Sprintf(unknownVariable, name))
}

func anyHas(commands []Command, flag string) bool {
	return slices.ContainsFunc(commands, func(c Command) bool {
		return c.flags().Lookup(flag) != nil || anyHas(c.Commands, flag)
	})
}

// apply passes the value of a flag's variable to the command, unless the flag is given.
func (c *call) apply(flag *pflag.Flag, name, value string) error {
	if c.ignoresVariables {
		return nil
	}
	if s := c.find(flag.Name); s != nil {
		if s.value != value && flag.Value.Type() != "bool" {
			c.warn("%s is ignored because --%s is given", name, flag.Name)
		}
		return nil
	}
	if other := c.passwordGiven(flag.Name); other != "" {
		c.warn("%s is ignored because %s gives the password", name, other)
		return nil
	}
	if err := c.command.flags().Lookup(flag.Name).Value.Set(value); err != nil { // on a copy: it may not apply
		return BadInput("invalid value %q for %s: %v", redactArg(value), name, err)
	}
	// The ETCDCTL_ variables have rules for combining with other flags, so they carry the value.
	if c.command.WrapsEtcdctl && flag.Name != "password-file" || connectionFlags().Lookup(flag.Name) != nil {
		return c.setEtcdctl(flag, name, value)
	}
	if c.command.WrapsEtcdctl && !c.isGiven("user") && c.get("HOLDFAST_USER")+c.get("ETCDCTL_USER") == "" {
		c.warn("%s is ignored because no user is given", name)
		return nil
	}
	if flag.Value.Type() == "bool" && Harmless.of(flag) == nil {
		if isTrue(value) {
			return BadInput("%s is set, but no variable confirms or forces an action: unset it, or pass --%s",
				name, flag.Name)
		}
		return nil
	}
	for _, other := range needs.of(flag) {
		if !c.isGiven(other) && c.get(VariableName(ours, other)) == "" {
			return nil
		}
	}
	return c.set(setting{flag: flag, value: value, variable: name})
}

// setEtcdctl sets etcdctl's variable for a flag to the value of ours.
func (c *call) setEtcdctl(flag *pflag.Flag, name, value string) error {
	other := VariableName(etcdctl, flag.Name)
	if set := c.get(other); set != "" && set != value {
		return BadInput("%s and %s have different values: unset one of them", name, other)
	}
	c.setenv(other, value)
	return nil
}

func (c *call) setenv(name, value string) {
	isOld := func(entry string) bool { return strings.HasPrefix(entry, name+"=") }
	c.Env = append(slices.DeleteFunc(slices.Clone(c.Env), isOld), name+"="+value)
}

// nameVariables adds to an error the variables of the flags that it mentions.
func (c *call) nameVariables(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	for _, s := range c.given {
		if s.variable != "" && regexp.MustCompile(`--`+s.flag.Name+`([^\w-]|$)`).MatchString(text) {
			err = fmt.Errorf("%w; --%s comes from %s", err, s.flag.Name, s.variable)
		}
	}
	return err
}
