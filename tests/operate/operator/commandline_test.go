package operator

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// shell runs commands in a directory, with only the given variables and standard input.
type shell struct {
	t          *testing.T
	dir, stdin string
	env        []string
}

// run requires the exit code of a command line whose words have no spaces.
func (s shell) run(code int, line string) (stdout, stderr string) {
	s.t.Helper()
	var out, errs strings.Builder
	cmd := exec.CommandContext(bounded(s.t), framework.Program(s.t, "holdfast"), strings.Fields(line)...)
	cmd.Dir, cmd.Env = s.dir, append([]string{"TMPDIR=" + s.dir}, s.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(s.stdin), &out, &errs
	_ = cmd.Run()
	require.Equal(s.t, code, cmd.ProcessState.ExitCode(), "%s\n%s%s", line, &out, &errs)
	return out.String(), errs.String()
}

func (s shell) fails(line, want string) {
	s.t.Helper()
	_, stderr := s.run(1, line)
	require.Contains(s.t, stderr, want, line)
}

// completions returns the words that Tab offers after a line.
func (s shell) completions(line ...string) []string {
	s.t.Helper()
	args := slices.Concat([]string{"__completeNoDesc"}, line)
	out, err := exec.CommandContext(bounded(s.t), framework.Program(s.t, "holdfast"), args...).Output()
	require.NoError(s.t, err)
	words := strings.Fields(string(out))
	return words[:len(words)-1] // the last one is for the shell
}

// The tests of package program check each rule. This one checks that no command of a program bypasses them.
func TestEveryCommandHasTheSharedRules(t *testing.T) {
	t.Parallel()
	type command struct {
		Use      string
		Commands []command
	}
	for _, program := range []string{"holdfast", "consensus-node"} {
		run := func(args ...string) []byte {
			output, _ := exec.CommandContext(bounded(t), framework.Program(t, program), args...).CombinedOutput()
			return output
		}
		var visit func(path []string, c command)
		visit = func(path []string, c command) {
			for _, sub := range c.Commands {
				visit(slices.Concat(path, strings.Fields(sub.Use)[:1]), sub)
			}
			builtIn := []string{"completion", "help", "version"} // no flags
			if len(c.Commands) == 0 && !slices.Contains(builtIn, path[0]) {
				output := run(slices.Concat(path, []string{"--dial-timeout", "--nope"})...)
				require.Contains(t, string(output), "needs an argument: --dial-timeout", path)
			}
		}
		var root command
		require.NoError(t, json.Unmarshal(run("__describe"), &root))
		visit(nil, root)
	}
}

func TestCtlCompletesAndRefusesUnknownCommands(t *testing.T) {
	t.Parallel()
	s := shell{t: t, dir: t.TempDir()}
	commands := s.completions("ctl", "")
	require.Subset(t, commands, []string{"get", "member", "snapshot"})
	require.Equal(t, []string{"list"}, s.completions("--endpoints", "a:1", "ctl", "member", "l"))
	require.Subset(t, s.completions("ctl", "get", "--"), []string{"--endpoints", "--prefix"})
	groups := 0
	for _, name := range commands {
		help, _ := s.run(0, "ctl help "+name)
		if strings.Contains(help, "Available Commands:") {
			groups++
			s.fails("ctl "+name+" nope --some flag", `unknown command "nope"`)
		}
	}
	require.GreaterOrEqual(t, groups, 10)
	s.fails("ctl help nope", `unknown command "nope"`)
	s.fails("ctl --endpoints a:1 snap restore saved.db --data-dir d", "`holdfast snapshot restore`")
}

func TestHealthTakesEtcdctlsFlagsAndCtlKeepsItsOutput(t *testing.T) {
	t.Parallel()
	endpoint := framework.Standalone(t, framework.Options{}).Endpoints()[0]
	s := shell{t: t, dir: t.TempDir()}
	stdout, stderr := s.run(0, "--endpoints "+endpoint+" health --dial-timeout 30s")
	require.Contains(t, stdout+stderr, endpoint+" is healthy")

	url := "http://" + strings.TrimPrefix(endpoint, "http://")
	s.env = []string{"ETCD_LISTEN_CLIENT_URLS=" + url, "ETCDCTL_ENDPOINTS=127.0.0.1:1", "HOLDFAST_NOPE=1"}
	stdout, stderr = s.run(0, "health --dial-timeout 3s")
	require.Contains(t, stdout, `"health":"true"`)
	for _, ignored := range []string{"--dial-timeout is", "ETCDCTL_ENDPOINTS is", "HOLDFAST_NOPE is"} {
		require.Contains(t, stderr, ignored)
	}
	s.fails("resize", "HOLDFAST_NOPE is unknown")

	s.env = []string{"ETCD_ENDPOINTS=" + endpoint, "ETCD_VER=v3.7.0"}
	_, stderr = s.run(0, "ctl get k --endpoints "+endpoint)
	require.Empty(t, stderr)
	s.env = []string{"HOLDFAST_DRY_RUN=true", "HOLDFAST_PASSWORD_FILE=f"}
	_, stderr = s.run(0, "ctl get k --endpoints "+endpoint)
	require.Contains(t, stderr, "HOLDFAST_DRY_RUN is ignored")
	require.Contains(t, stderr, "HOLDFAST_PASSWORD_FILE is ignored")
}

func TestCommandsAskForThePasswordAndExplainItsFile(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	s := shell{t: t, dir: t.TempDir(), env: []string{"ETCDCTL_ENDPOINTS=" + c.Endpoints()[0]}}
	withFile := func(text string) string {
		require.NoError(t, os.WriteFile(filepath.Join(s.dir, "password"), []byte(text), 0o600))
		return "history --user root --password-file password"
	}
	s.run(0, "ctl put k v")
	s.run(0, "--user root history")
	s.run(0, withFile(""))
	harness.EnableAuth(t, c.Client(t), "secret")

	typed := s
	typed.stdin = "secret\n"
	for _, command := range []string{"status", "top", "history", "undo last --dry-run"} {
		typed.run(0, "--user root "+command)
		s.fails(command+" --user root", "no password was given")
	}
	s.fails(withFile("\r\n"), "the password file password is empty")
	s.fails(withFile("wrong"), "invalid user ID or password")
	for _, text := range []string{"\ufeffsecret\r\n", "secret \n", "\xff\xfes\x00e\x00c\x00r\x00e\x00t\x00"} {
		s.run(0, withFile(text))
	}
	root := harness.Login(t, "root", "secret", c.Endpoints()...)
	login, err := root.Authenticate(bounded(t), "root", "secret")
	require.NoError(t, err)
	s.run(0, "history --auth-jwt-token="+login.Token)
	s.fails("history --auth-jwt-token=old.1", "--auth-jwt-token is invalid")
	_, err = root.UserChangePassword(bounded(t), "root", "ends with a space ")
	require.NoError(t, err)
	s.run(0, withFile("ends with a space \n"))
}

func TestCtlReadsAPasswordFile(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	harness.EnableAuth(t, c.Client(t), "secret")
	s := shell{t: t, dir: t.TempDir(), env: []string{"ETCDCTL_ENDPOINTS=" + c.Endpoints()[0]}}
	for name, text := range map[string]string{"plain": "secret\n", "edited": "\ufeffsecret \r\n", "empty": "\n"} {
		require.NoError(t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
	}
	for _, line := range []string{
		"ctl put k v --user root --password-file plain", "--user root --password-file=edited ctl get k",
		"ctl --password-file plain defrag --user root", "ctl alarm disarm --user root --password-file plain",
	} {
		_, stderr := s.run(0, line)
		require.Empty(t, stderr, line)
	}
	s.fails("ctl get k --user root --password-file empty", "the password file empty is empty")
	s.fails("ctl get k --user root --password-file missing", "cannot read --password-file")
	s.fails("ctl get k --password-file plain", "needs --user")
	s.fails("ctl get k --user root --password secret --password-file plain", "excludes --password")
	for _, line := range []string{"ctl --help", "ctl options"} {
		stdout, stderr := s.run(0, line)
		require.Equal(t, 1, strings.Count(stdout+stderr, "--password-file"), line)
	}
	misnamed := s
	misnamed.env = append([]string{"ETCDCTL_PASSWORD_FILE=plain"}, s.env...)
	_, warning := misnamed.run(0, "ctl get k --user root:secret")
	require.Contains(t, warning, "the variable of --password-file is HOLDFAST_PASSWORD_FILE")

	s.env = append(s.env, "ETCDCTL_USER=root", "ETCDCTL_PASSWORD=old", "HOLDFAST_PASSWORD_FILE=plain")
	stdout, stderr := s.run(0, "ctl lock l -- /usr/bin/env PASSED=--password-file")
	require.Empty(t, stderr)
	require.Contains(t, stdout, "PASSED=--password-file")
	require.NotContains(t, stdout, "secret")
}

// documentedVariables returns the variables that the manual and the Compose files name.
func documentedVariables(t *testing.T) (names []string) {
	t.Helper()
	const patterns = "docs/*.md README.md CONTRIBUTING.md docker-compose* deploy/*/compose.yml"
	for pattern := range strings.FieldsSeq(patterns) {
		files, err := filepath.Glob(filepath.Join("../../..", pattern))
		require.NoError(t, err)
		require.NotEmpty(t, files, pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			names = append(names, regexp.MustCompile(`\b(HOLDFAST|ETCD)(_[A-Z0-9]+)+\b`).FindAllString(string(text), -1)...)
		}
	}
	slices.Sort(names)
	placeholders := []string{"ETCD_PREFIX", "HOLDFAST_SOME_FLAG"}
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return slices.Contains(placeholders, name) })
}

// One shell may have the variables of Compose, of every program and of every command. Package program checks that all
// commands treat them alike.
func TestNoDocumentedVariableIsCalledUnknown(t *testing.T) {
	t.Parallel()
	const advice = "add it to services/config/foreign.go"
	names := documentedVariables(t)
	require.Subset(t, names, []string{"HOLDFAST_TAG", "HOLDFAST_CONSENSUS_ENDPOINTS", "HOLDFAST_ENCRYPTION_KEY_FILE"})
	var env, foreign []string
	for _, name := range names {
		env = append(env, name+"=0")
		if name != "ETCD_CONFIG_FILE" {
			outcome, _ := config.NewSet("another program").Parse(config.Source{Env: []string{name + "=0"}})
			require.NotContains(t, strings.Join(outcome.Warnings, "\n"), "unknown", advice)
		}
		if slices.Contains([]string{"HOLDFAST_TAG", "HOLDFAST_GO_IMAGE", "HOLDFAST_YES"}, name) {
			foreign = append(foreign, name+"=0")
		}
	}
	run := func(env []string, program string, args ...string) string {
		cmd := exec.CommandContext(bounded(t), framework.Program(t, program), args...)
		cmd.Env = env
		output, _ := cmd.CombinedOutput()
		return string(output)
	}
	for _, program := range []string{"holdfast", "consensus-node"} {
		output := run(env, program, "snapshot", "status", "missing.db")
		require.Contains(t, output, "missing.db")
		require.NotContains(t, output, "is unknown", advice)
	}
	socket := "unix://" + filepath.Join(t.TempDir(), "none")
	require.Regexp(t, `^etcdctl version`, run(foreign, "holdfast", "ctl", "version", "--endpoints", socket))
	require.NotContains(t, run(foreign, "holdfast", "health", "--listen-client-urls", socket), "warning")
}

func TestABackupObeysItsVariablesAndChangesNameTheCluster(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	endpoint := c.Endpoints()[0]
	plain := shell{t: t, dir: t.TempDir(), env: []string{"ETCDCTL_ENDPOINTS=" + endpoint}}
	s := plain
	s.env = append(slices.Clone(s.env), "HOLDFAST_ENCRYPTION_KEY_FILE="+filepath.Join(s.dir, "key"))
	s.run(0, "backup keygen --output key")
	put, err := c.Client(t).Put(bounded(t), "/app/k", "v")
	require.NoError(t, err)

	s.fails("backup run --to s3:/bucket/x", "mistyped")
	require.NoDirExists(t, filepath.Join(s.dir, "s3:"))
	cmd := exec.Command(framework.Program(t, "holdfast"), "backup", "run", "--to", "./s3:/bucket/x")
	cmd.Dir, cmd.Env = s.dir, s.env
	backup := launch.Start(t, cmd, timeout)
	backup.Await(t, "started a timeline")
	stop(t, backup)
	s.fails("backup run --to s3:/bucket/x", "--from still reads it")
	plain.fails("backup restore --from s3:/bucket/x --output db", "encrypted")

	asJSON := plain
	asJSON.env = append(slices.Clone(plain.env), "HOLDFAST_WRITE_OUT=json")
	stdout, _ := asJSON.run(0, "ctl get /app/k")
	require.Contains(t, stdout, `"count":1`)

	name := fmt.Sprintf("cluster %x at %s.\n", put.Header.GetClusterId(), endpoint)
	for _, command := range []string{"undo last --yes", "backup restore --from s3:/bucket/x /app/ --prefix"} {
		s.run(0, "ctl del /app/k")
		_, stderr := s.run(0, command+" --dry-run")
		require.Contains(t, stderr, "This is a dry run for "+name)
		stdout, stderr := s.run(0, command)
		require.Contains(t, stderr, "This applies to "+name)
		require.Contains(t, stderr, "Changed "+name)
		require.NotContains(t, stdout, endpoint)
	}
}
