package dev

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

const endpointsVariable = "ETCDCTL_ENDPOINTS"

var (
	settingName = regexp.MustCompile(`^(HOLDFAST|ETCD|ETCDCTL)_\w*=`)
	// harmlessName matches the settings that select no cluster, credentials or data.
	harmlessName = regexp.MustCompile(`^ETCDCTL_(API|DEBUG|HEX|WRITE_OUT|(COMMAND|DIAL)_TIMEOUT)=`)
	plainWord    = regexp.MustCompile(`^[\w./-]+$`)
)

// isSetting reports whether a NAME=value entry may describe another cluster.
func isSetting(variable string) bool {
	return settingName.MatchString(variable) && !harmlessName.MatchString(variable)
}

// settingNames returns the names of the settings in env, without the one that dev replaces.
func settingNames(env []string) (names []string) {
	for _, variable := range env {
		if name, _, _ := strings.Cut(variable, "="); isSetting(variable) && name != endpointsVariable {
			names = append(names, name)
		}
	}
	return names
}

// addresses returns the ready line of a server, and the lines about the console and the data.
func (all members) addresses(dir string) string {
	return fmt.Sprintf("holdfast: ready, clients at %s\nholdfast: console at %s\nholdfast: data and logs in %s\n",
		all.endpoints(), strings.ReplaceAll(all.consoles(), ",", " "), dir)
}

// commandEnv returns the command's environment.
func (o *options) commandEnv(all members) []string {
	return append(slices.DeleteFunc(slices.Clone(o.env), isSetting), endpointsVariable+"="+all.endpoints())
}

// notesForCommand names the variables that commandEnv removes.
func (o *options) notesForCommand() string {
	if names := settingNames(o.env); len(names) > 0 {
		return "holdfast: the command runs without " + strings.Join(names, ", ") + "\n"
	}
	return ""
}

// notesForUser returns commands that reach this cluster whatever the user's variables say.
func (o *options) notesForUser(all members) (text string) {
	switch {
	case o.ListenAll:
		text += "holdfast: listening on all interfaces, without authentication\n"
	case inContainer():
		text += "holdfast: a container's published ports reach this cluster only with --listen-all\n"
	}
	text += "\nTry, in another terminal:\n"
	if names := settingNames(o.env); len(names) > 0 {
		text += "  unset " + strings.Join(names, " ") + "\n"
	}
	text += fmt.Sprintf("  export %s=%s\n  %s ctl put greeting hello\n", endpointsVariable, all.endpoints(), program())
	if len(all) > 1 {
		text += fmt.Sprintf("  %[1]s dev kill m2\n  %[1]s status\n  %[1]s dev start m2\n", program())
	}
	return text + "\nCtrl-C stops the cluster and deletes its data.\n"
}

// inContainer reports whether this process is the entry point of a container.
func inContainer() bool { return os.Getpid() == 1 }

// program returns the name under which the user has started holdfast, if a shell can take it as it is.
func program() string {
	if inContainer() || !plainWord.MatchString(os.Args[0]) {
		return "holdfast"
	}
	return os.Args[0]
}
