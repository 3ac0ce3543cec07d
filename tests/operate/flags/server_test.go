// Package flags checks that Holdfast starts with etcd's flags, variables and configuration files.
package flags

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdutl")...))
}

const timeout = 30 * time.Second

// server is a program with a working directory and a loopback address of its own.
type server struct {
	t         *testing.T
	dir, host string
	env       []string
	process   *launch.Process
}

func newServer(t *testing.T) *server {
	t.Helper()
	return &server{t: t, dir: t.TempDir(), host: fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))}
}

func (s *server) clientURL() string { return "http://" + s.host + ":12379" }
func (s *server) peerURL() string   { return "http://" + s.host + ":12380" }

// urls returns the settings that keep the server on its own address.
func (s *server) urls() map[string]string {
	return map[string]string{
		"listen-client-urls": s.clientURL(), "advertise-client-urls": s.clientURL(),
		"listen-peer-urls": s.peerURL(), "initial-advertise-peer-urls": s.peerURL(),
	}
}

func (s *server) command(program string, args []string) *exec.Cmd {
	cmd := exec.Command(framework.Program(s.t, program), args...)
	cmd.Dir, cmd.Env = s.dir, append([]string{"HOME=" + s.dir}, s.env...)
	return cmd
}

// start starts holdfast. Its output goes to the files "stdout" and "stderr".
func (s *server) start(args ...string) {
	s.t.Helper()
	cmd := s.command("holdfast", args)
	create := func(name string) *os.File {
		file, err := os.Create(filepath.Join(s.dir, name))
		require.NoError(s.t, err)
		s.t.Cleanup(func() { _ = file.Close() })
		return file
	}
	cmd.Stdout, cmd.Stderr = create("stdout"), create("stderr")
	s.process = launch.Start(s.t, cmd, timeout)
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Log(s.read("stderr"))
		}
	})
}

func (s *server) stop() {
	s.t.Helper()
	require.Zero(s.t, s.process.Stop(s.t))
}

func (s *server) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(s.dir, file)) // a missing file reads as empty
	return string(text)
}

func (s *server) await(file, part string) {
	s.t.Helper()
	require.Eventually(s.t, func() bool { return strings.Contains(s.read(file), part) }, timeout, 10*time.Millisecond, "no %q in %s", part, file)
}

func (s *server) awaitReady() {
	s.t.Helper()
	s.await("stdout", "holdfast: ready")
}

// refusal runs a program that must exit with an error, and returns its output.
func (s *server) refusal(program string, args ...string) string {
	s.t.Helper()
	p := launch.Start(s.t, s.command(program, args), timeout)
	require.NotZero(s.t, p.ExitCode(s.t))
	return p.Output()
}

func asFlags(settings map[string]string) (args []string) {
	for name, value := range settings {
		args = append(args, "--"+name+"="+value)
	}
	return args
}

// asFile writes settings and further lines to a configuration file, and returns the flag that names it.
func (s *server) asFile(settings map[string]string, more string) string {
	s.t.Helper()
	var text strings.Builder
	for name, value := range settings {
		fmt.Fprintf(&text, "%s: '%s'\n", name, value)
	}
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, "c.yml"), []byte(text.String()+more), 0o600))
	return "--config-file=c.yml"
}
