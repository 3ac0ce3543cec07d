package command

import (
	"slices"
	"time"

	"github.com/spf13/pflag"
)

// DeclareEtcdctl declares the global flags of ctl, except for --debug, with etcdctl's defaults.
func DeclareEtcdctl(f *pflag.FlagSet) {
	declareConnection(f)
	f.StringP("write-out", "w", "", "Output format: simple, table, json, fields or protobuf.")
	f.Bool("hex", false, "Print keys and values in hexadecimal.")
	f.String("password-file", "", "Read --password from this `file`, which keeps it out of the process list.")
}

func declareConnection(f *pflag.FlagSet) {
	f.StringSlice("endpoints", []string{"127.0.0.1:2379"}, "Comma-separated client URLs or host:port addresses.")
	f.String("cacert", "", "CA bundle that verifies the servers.")
	f.String("cert", "", "Client certificate file.")
	f.String("key", "", "Private key file of --cert.")
	f.Bool("insecure-skip-tls-verify", false, "Accept any server certificate.")
	f.Bool("insecure-transport", true, "Connect without TLS to an endpoint that has no scheme.")
	f.String("user", "", "User to log in as, as name[:password].")
	f.String("password", "", "Password of --user.")
	f.String("auth-jwt-token", "", "Token to send instead of logging in.")
	f.StringP("discovery-srv", "d", "", "DNS domain whose SRV records list the endpoints.")
	f.String("discovery-srv-name", "", "Suffix of the SRV service names.")
	f.Bool("insecure-discovery", true, "Also use the SRV records of endpoints without TLS.")
	f.Duration("dial-timeout", 2*time.Second, "Time to wait for a connection.")
	f.Duration("command-timeout", 5*time.Second, "Time to wait for a response.")
	f.Duration("keepalive-time", 2*time.Second, "Idle time after which a connection is pinged.")
	f.Duration("keepalive-timeout", 6*time.Second, "Time to wait for the response to a ping.")
	f.Int("max-request-bytes", 0, "Size of the largest request.")
	f.Int("max-recv-bytes", 0, "Size of the largest response.")
}

// connectionFlags returns the flags that every command accepts.
func connectionFlags() *pflag.FlagSet {
	f := newFlagSet()
	declareConnection(f)
	f.Bool("debug", false, "")
	return f
}

// globalFlags returns the flags that may precede the name of a command.
func globalFlags() *pflag.FlagSet {
	f := newFlagSet()
	DeclareEtcdctl(f)
	f.Bool("debug", false, "")
	return f
}

// commandFirst returns the words that name the command, followed by all other arguments, so that etcdctl's global flags
// may precede the name. It returns the arguments of a server as they are. A shell's request for completions goes to
// the command if that wraps etcdctl.
func commandFirst(commands []Command, args []string) []string {
	const requestAndWord = 2
	if len(args) <= requestAndWord || !IsCompletion(args) {
		return moveGlobalFlags(commands, args)
	}
	request, last := args[:1], args[len(args)-1:]
	typed := moveGlobalFlags(commands, args[1:len(args)-1])
	completesItself := func(c Command) bool {
		return len(typed) > 0 && c.Name == typed[0] && c.WrapsEtcdctl
	}
	if slices.ContainsFunc(commands, completesItself) {
		return slices.Concat(typed[:1], request, typed[1:], last)
	}
	return slices.Concat(request, typed, last)
}

// IsCompletion reports whether the arguments are a shell's request for completions, in cobra's protocol.
func IsCompletion(args []string) bool {
	return len(args) > 0 && (args[0] == "__complete" || args[0] == "__completeNoDesc")
}

func moveGlobalFlags(commands []Command, args []string) []string {
	var path, moved []string
	global, rest := globalFlags(), args
	for len(rest) > 0 && len(commands) > 0 {
		if flag, needsValue := lookup(global, rest[0]); flag != nil {
			length := 1
			if needsValue && len(rest) > 1 && !longFlag.MatchString(rest[1]) {
				length++
			}
			moved, rest = append(moved, rest[:length]...), rest[length:]
			continue
		}
		name := rest[0]
		if name == "" || name[0] == '-' {
			break
		}
		path, rest = append(path, name), rest[1:]
		i := slices.IndexFunc(commands, func(c Command) bool { return c.Name == name })
		if i < 0 {
			if slices.Contains([]string{"help", "version", "completion"}, name) { // their output depends on no flag
				moved = nil
			}
			break
		}
		commands = commands[i].Commands
	}
	if len(path) == 0 {
		return args
	}
	return slices.Concat(path, moved, rest)
}
