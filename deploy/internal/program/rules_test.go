package program

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli"
	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/deploy/internal/dev"
	"github.com/holdfastdb/holdfast/deploy/internal/standalone"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// all returns the commands of holdfast, except for ctl, which tests/operate/operator covers.
func all() []command.Command {
	return cli.Commands(consensus.Commands(), []command.Command{dev.Command()})
}

// outcome is what a command would have run with.
type outcome struct {
	// args has each changed flag as --name=value, in the order of their names, and then the positional arguments.
	args, env      []string
	stdout, stderr string
	ran            bool
	err            error
}

// recorded is the value of a flag that remembers the text from which it was last set.
type recorded struct {
	pflag.Value
	text string
}

func (r *recorded) Set(text string) error {
	r.text = text
	return r.Value.Set(text)
}

// record replaces each command with one that takes any positional arguments, and only records its input.
func (o *outcome) record(commands []command.Command) []command.Command {
	for i, c := range commands {
		commands[i].Commands = o.record(c.Commands)
		if c.Declare == nil {
			continue
		}
		commands[i].Required, commands[i].CheckArguments = "", func(*pflag.FlagSet) error { return nil }
		commands[i].Declare = func(f *pflag.FlagSet) command.Run {
			c.Declare(f)
			f.VisitAll(func(flag *pflag.Flag) { flag.Value = &recorded{Value: flag.Value} })
			return o.run
		}
	}
	return commands
}

func (o *outcome) run(_ context.Context, in command.Input) error {
	in.Flags.VisitAll(func(flag *pflag.Flag) {
		if value, ok := flag.Value.(*recorded); ok && flag.Changed {
			o.args = append(o.args, "--"+flag.Name+"="+value.text)
		}
	})
	o.args, o.env, o.ran = append(o.args, in.Args...), in.Env, true
	return nil
}

// try runs the program with commands that only record their input.
func try(t *testing.T, env []string, args ...string) (o outcome) {
	t.Helper()
	var stdout, stderr strings.Builder
	o.err = standalone.Serve(func(prog process.Program) error {
		prog.Commands = o.record(all())
		prog.Finish = func(config.Outcome) error { return failure.New(failure.Config, "a server would start") }
		return prog.Main(t.Context(), config.Source{Args: args, Env: env}, &stdout, &stderr)
	})
	o.stdout, o.stderr = stdout.String(), stderr.String()
	return o
}

// walk calls visit for each command of the tree, with the words that name it.
func walk(tree []command.Command, parent []string, visit func(path []string, c command.Command)) {
	for _, c := range tree {
		path := slices.Concat(parent, []string{c.Name})
		visit(path, c)
		walk(c.Commands, path, visit)
	}
}

// eachCommand runs a subtest for each command that has flags of its own.
func eachCommand(t *testing.T, test func(t *testing.T, path []string, flags *pflag.FlagSet)) {
	t.Helper()
	walk(all(), nil, func(path []string, c command.Command) {
		if c.Declare == nil {
			return
		}
		t.Run(strings.Join(path, " "), func(t *testing.T) {
			flags := pflag.NewFlagSet("", pflag.ContinueOnError)
			c.Declare(flags)
			test(t, path, flags)
		})
	})
}

func variable(prefix, flag string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// samples returns two values that the flag accepts.
func samples(t *testing.T, flag *pflag.Flag) (first, second string) {
	t.Helper()
	values := strings.Fields("true false 7 8 7s 8s json table simple yaml http://127.0.0.1:1 http://127.0.0.1:2")
	values = slices.DeleteFunc(values, func(value string) bool { return flag.Value.Set(value) != nil })
	require.GreaterOrEqual(t, len(values), 2, "add values for --%s", flag.Name)
	return values[0], values[1]
}

func TestEachVariableIsObeyedOrNamed(t *testing.T) {
	forcing := strings.Fields("yes force delete-extra include-leased skip-hash-check discard-v2-keys in-place wipe")
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		flags.VisitAll(func(flag *pflag.Flag) {
			name := variable("HOLDFAST_", flag.Name)
			value, other := samples(t, flag)
			args := path
			if flag.Name == "encryption-key-file" && flags.Lookup("from") != nil {
				args = append(slices.Clone(path), "--from=backup")
			}
			if flag.Name == "add-prefix" && flags.Lookup("file") != nil {
				args = append(slices.Clone(path), "--file=keys.yaml")
			}
			o := try(t, []string{name + "=" + value}, args...)
			if o.err != nil || slices.Contains(forcing, flag.Name) {
				require.ErrorContains(t, o.err, name)
				require.Equal(t, "bool", flag.Value.Type(), o.err)
				return
			}
			passed := slices.Concat(o.args, o.env)
			require.True(t, slices.Contains(passed, "--"+flag.Name+"="+value) ||
				slices.Contains(passed, variable("ETCDCTL_", flag.Name)+"="+value), "%s: %q", name, passed)
			require.Empty(t, o.stderr, name)

			given := "--" + flag.Name + "=" + other
			o = try(t, []string{name + "=" + value}, append(slices.Clone(path), given)...)
			require.Equal(t, []string{given}, o.args, "a flag overrides its variable")
		})
	})
}

func TestAServersVariablesNeitherChangeNorStopACommand(t *testing.T) {
	env := []string{"ETCD_VERSION=3.7", "ETCD_FORCE=true", "ETCDCTL_API=3", "HOLDFAST_PORT=tcp://10.0.0.1:2379"}
	require.NoError(t, standalone.Serve(func(prog process.Program) error {
		set := config.NewSet("holdfast")
		prog.Declare(set)
		set.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Name != "help" && flag.Name != "bump-revision" { // the server shares these with commands
				env = append(env, config.EnvName(flag.Name)+"=true")
			}
		})
		return nil
	}))
	eachCommand(t, func(t *testing.T, path []string, _ *pflag.FlagSet) {
		o := try(t, env, path...)
		require.NoError(t, o.err)
		require.Empty(t, o.args)
		require.Equal(t, env, o.env)
		require.NotContains(t, o.stderr, "unknown")
	})
}

func TestAnUnknownVariableGetsAWarning(t *testing.T) {
	eachCommand(t, func(t *testing.T, path []string, _ *pflag.FlagSet) {
		for _, name := range []string{"HOLDFAST_ENCRYPTION_KEYFILE", "ETCD_ENCRYPTION_KEY_FILE", "ETCDCTL_YES"} {
			o := try(t, []string{name + "=true"}, path...)
			require.NoError(t, o.err)
			require.Empty(t, o.args)
			require.Contains(t, o.stderr, name+" is unknown")
		}
		require.Empty(t, try(t, []string{"HOLDFAST_FLUSH_INTERVAL=1s"}, path...).stderr, "one command has it")
	})
}

func TestVariablesThatAreMeantForOthersGetNoWarning(t *testing.T) {
	env := []string{"ETCD_LOCK_KEY=l", "ETCD_LOCK_REV=3", "ETCD_WATCH_KEY=k", "ETCD_WATCH_EVENT_TYPE=PUT"}
	eachCommand(t, func(t *testing.T, path []string, _ *pflag.FlagSet) {
		require.Empty(t, try(t, env, path...).stderr, "ctl lock and ctl watch set them for a command")
	})
	require.Empty(t, try(t, []string{"ETCD_ENDPOINTS=a:1"}, "status", "--endpoints=a:1").stderr, "a script's own")
}

func TestVariablesOfComposeAndOfOtherProgramsGetNoWarning(t *testing.T) {
	env := strings.Fields("HOLDFAST_TAG=dev HOLDFAST_GO_IMAGE=go HOLDFAST_CERTS_DIR=d HOLDFAST_CONSENSUS_ENDPOINTS=a:1")
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		require.Empty(t, try(t, env, path...).stderr)
		flags.VisitAll(func(flag *pflag.Flag) {
			name := config.EnvName(flag.Name)
			server, _ := config.NewSet("proxy").Parse(config.Source{Env: []string{name + "=1"}, ReadFile: os.ReadFile})
			require.NotContains(t, strings.Join(server.Warnings, ""), "unknown", "add it to services/config/foreign.go")
		})
	})
}

func TestSnapshotStatusSaysThatItIgnoresEtcdctlsFormat(t *testing.T) {
	o := try(t, []string{"ETCDCTL_WRITE_OUT=json"}, "snapshot", "status", "f")
	require.Equal(t, []string{"f"}, o.args)
	require.Contains(t, o.stderr, "ETCDCTL_WRITE_OUT")
}

func TestAFlagsPasswordOverridesTheVariableOfAFile(t *testing.T) {
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		for _, cluster := range []string{"", "from-", "to-"} {
			if flags.Lookup(cluster+"password-file") == nil {
				continue
			}
			name := variable("HOLDFAST_", cluster+"password-file")
			for _, given := range []string{"--" + cluster + "user=root:secret", "--" + cluster + "password=secret"} {
				o := try(t, []string{name + "=file"}, append(slices.Clone(path), given)...)
				require.Equal(t, []string{given}, o.args)
				require.Contains(t, o.stderr, name+" is ignored")
			}
		}
	})
}

// A script may build NAME:PASSWORD from its own variable. A second password would make all of that the user's name.
func TestAPasswordVariableIsNotAddedToAnotherPassword(t *testing.T) {
	for _, line := range []string{
		"HOLDFAST_PASSWORD=secret status --user=root:secret",
		"HOLDFAST_PASSWORD=secret ETCDCTL_USER=root:secret status",
		"HOLDFAST_PASSWORD_FILE=file ETCDCTL_USER=root:secret status",
		"HOLDFAST_FROM_PASSWORD=secret migrate status --from-user=root:secret",
		"HOLDFAST_TO_PASSWORD=secret migrate status --to-password-file=file",
	} {
		env, args := splitLine(line)
		o := try(t, env, args...)
		require.NoError(t, o.err, line)
		require.Equal(t, env, o.env, line)
		require.Subset(t, args, o.args, line)
		name, _, _ := strings.Cut(line, "=")
		require.Contains(t, o.stderr, name+" is ignored", line)
	}
	for _, line := range []string{
		"HOLDFAST_PASSWORD_FILE=file HOLDFAST_USER=root:secret status",
		"HOLDFAST_TO_PASSWORD=secret HOLDFAST_TO_USER=root:secret migrate status",
	} {
		env, args := splitLine(line)
		name, _, _ := strings.Cut(line, "=")
		require.Contains(t, try(t, env, args...).stderr, name+" is ignored", line)
	}
	env, args := splitLine("HOLDFAST_PASSWORD=secret ETCDCTL_USER=other:other status --user=root")
	require.Contains(t, try(t, env, args...).env, "ETCDCTL_PASSWORD=secret")
}

// splitLine divides a shell's command line whose words have no spaces.
func splitLine(line string) (env, args []string) {
	words := strings.Fields(line)
	first := slices.IndexFunc(words, func(word string) bool { return !strings.Contains(word, "=") })
	return words[:first], words[first:]
}

func TestNoFlagIsTakenForAValue(t *testing.T) {
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		flags.VisitAll(func(flag *pflag.Flag) {
			if flag.NoOptDefVal != "" {
				return
			}
			o := try(t, nil, slices.Concat(path, []string{"--" + flag.Name, "--dial-timeout=1s"})...)
			require.ErrorContains(t, o.err, "needs an argument: --"+flag.Name)
			attached := "--" + flag.Name + "=--dial-timeout"
			if o = try(t, nil, append(slices.Clone(path), attached)...); flag.Value.Set("--dial-timeout") == nil {
				require.Equal(t, outcome{args: []string{attached}, ran: true}, o)
			} else {
				require.ErrorContains(t, o.err, `invalid argument "--dial-timeout"`)
			}
			for _, help := range []string{"--help", "-h"} {
				o = try(t, nil, slices.Concat(path, []string{"--" + flag.Name, help})...)
				require.Equal(t, outcome{stdout: o.stdout}, o)
				require.Contains(t, o.stdout, "Usage: holdfast "+strings.Join(path, " "))
			}
		})
	})
}

func TestNoURLIsTakenForAPath(t *testing.T) {
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		flags.VisitAll(func(flag *pflag.Flag) {
			if flag.Name == "output" || strings.HasSuffix(flag.Name, "-dir") {
				o := try(t, nil, append(slices.Clone(path), "--"+flag.Name+"=s3://bucket/x")...)
				require.ErrorContains(t, o.err, "--"+flag.Name+" looks like a URL", "mark it as a command.LocalPath")
			}
		})
	})
}

func TestEachCommandTakesEtcdctlsFlagsBeforeItsName(t *testing.T) {
	eachCommand(t, func(t *testing.T, path []string, flags *pflag.FlagSet) {
		for _, line := range []string{
			"--dial-timeout 3s", "--command-timeout=3s", "--keepalive-time=20s", "--debug", "--keepalive-timeout 3s",
			"--max-recv-bytes 9", "--endpoints a:1", "--user u", "--insecure-skip-tls-verify", "--cacert=f",
		} {
			words := strings.Fields(line)
			name, _, _ := strings.Cut(words[0][2:], "=")
			for position := range len(path) + 1 {
				switch o := try(t, nil, slices.Insert(slices.Clone(path), position, words...)...); {
				case flags.Lookup(name) != nil:
					want := strings.Replace(line, " ", "=", 1)
					if !strings.Contains(want, "=") {
						want += "=true"
					}
					require.Equal(t, outcome{args: []string{want}, ran: true}, o)
				case o.err != nil:
					require.ErrorContains(t, o.err, "which cluster")
					require.NotNil(t, flags.Lookup("to-user"))
				default:
					require.Empty(t, o.args)
					require.Contains(t, o.stderr, "--"+name+" is ignored")
				}
			}
		}
	})
}

func TestEachGroupRefusesAnUnknownCommand(t *testing.T) {
	walk(all(), nil, func(path []string, c command.Command) {
		if c.Declare == nil && c.RunWithSettings == nil {
			for _, rest := range [][]string{{"nope"}, {"--endpoints", "a:1", "nope"}, {"nope", "--help"}} {
				require.ErrorContains(t, try(t, nil, slices.Concat(path, rest)...).err, `unknown command "nope"`)
			}
		}
	})
}

func TestParticularCommandLines(t *testing.T) {
	for line, want := range map[string]string{
		"history /app/ --prefix":                  "--prefix=/app/",
		"history --prefix --since 10m /app/":      "--prefix=/app/ --since=10m",
		"history --prefix -wjson -- -a":           "--prefix=-a --write-out=json",
		"history --prefix -a --password --secret": "--password=--secret --prefix=-a",
		"history --prefix --snce=10m":             "needs an argument: --prefix",
		"history --prefix --Since=10m":            "needs an argument: --prefix",
		"history --prefix --dial_timeout=1s":      "needs an argument: --prefix",
		"history --prefix -snce=10m":              "needs an argument: --prefix",
		"history /app/ --prefix=true":             "--prefix=/app/",
		"HOLDFAST_DRY_RUN=1 standby promote":      "has no dry run",
		"HOLDFAST_DRY_RUN=1 migrate cutover":      "has no dry run",
		"HOLDFAST_DRY_RUN=1 status":               "",
		"--endpoints a:1 resize":                  "resize takes no --endpoints",
		"--dial-timeout 1s resize":                "--initial-cluster is empty",
		"history --prefix=true":                   "--prefix=true",
		"undo last --prefix=true":                 "--prefix=true last",
		"log dump --wal-dir=w --help=false":       "--wal-dir=w",
		"log dump -d a.test -debug -wal-dir w":    "--wal-dir=w",
		"snapshot restore f -data-dir=d --debug":  "unknown shorthand flag: 'd'",
		"status -debug":                           "a long flag starts with two dashes",
		"history --prefix --snce=10m /app/":       "unknown flag: --snce",
		"status --endpoints=http://u:secret@a:1":  "--endpoints=http://a:1",
		"undo last /app/ --prefix -y":             "--prefix=/app/ --yes=true last",
		"undo last --prefix --yes":                "needs an argument: --prefix",
		"log dump -data-dir -wal-dir x":           "needs an argument: --data-dir",
		"snapshot restore f --data-dir s3://b/x":  "--data-dir looks like a URL",
		"backup keygen --output s3:/b/key":        "--output looks like a URL",
		"--endpoints a:1 get k":                   `unknown command "get"`,
		"--max-request-bytes 9 --debug":           "a server would start",
		"-v":                                      "",
		"HOLDFAST_ENCRYPTION_KEY_FILE=f history":  "",
		"HOLDFAST_YES=false undo 3":               "3",
		"HOLDFAST_LIMIT=many history":             `invalid value "many" for HOLDFAST_LIMIT`,
		"HOLDFAST_USER=a ETCDCTL_USER=b status":   "HOLDFAST_USER and ETCDCTL_USER have different values",
		"HOLDFAST_OUTPUT=s3:/b/key backup keygen": "--output comes from HOLDFAST_OUTPUT",
	} {
		env, args := splitLine(line)
		if o := try(t, env, args...); o.err != nil {
			require.NotEmpty(t, want, o.err)
			require.ErrorContains(t, o.err, want, line)
		} else {
			require.Equal(t, want, strings.Join(o.args, " "), line)
		}
	}
	require.Equal(t, 2, failure.ExitCode(try(t, nil, "diff", "--since", "--until=3").err), "1 means a difference")
}
