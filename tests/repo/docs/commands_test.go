package docs

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// TestCommands types the sh and console blocks of each page into a shell, and compares the output
// that the console blocks show. Only the ports and the working directory differ from the page.
func TestCommands(t *testing.T) {
	for _, name := range []string{"README.md", "docs/getting-started.md"} {
		t.Run(name, func(t *testing.T) {
			r := newReader(t)
			section := ""
			for _, b := range parse(read(t, root(t), name)).blocks {
				if b.section != section {
					section = b.section
					if !r.dev {
						r.stopServer(t)
					}
				}
				switch b.language {
				case "sh":
					r.script(t, b.text)
				case "console":
					r.transcript(t, b.text)
				}
			}
			r.stopServer(t)
			require.Positive(t, r.servers, "the page starts no server")
		})
	}
}

func TestStandbyDrill(t *testing.T) {
	r := newReader(t)
	blocks := parse(read(t, root(t), "docs/standby.md")).blocks
	require.NotEmpty(t, blocks)
	r.shell.run(t, "export TMPDIR=$PWD")
	for _, b := range blocks {
		if b.language == "console" {
			r.transcript(t, b.text)
		} else {
			r.script(t, b.text)
		}
	}
}

const readyLine = `holdfast: ready, clients at (\S+)\n`

// defaultPort matches the ports of the pages, and the bases from which they compute ports.
var defaultPort = regexp.MustCompile(`\b(?:2[2-5](?:79|80)|2400)\b`)

// reader follows a page in a temporary directory that holds the Makefile and the built programs.
type reader struct {
	dir     string
	env     []string
	shift   int // added to every default port
	shell   *terminal
	server  *terminal // runs `make run` or `make cluster` until the section ends
	servers int       // started so far
	dev     bool      // the server is `holdfast dev`, which runs until the next one starts
	leader  string    // of the dev cluster, once `holdfast status` has named it
}

func newReader(t *testing.T) *reader {
	t.Helper()
	r := &reader{dir: t.TempDir(), shift: freeShift(t)}
	bin := filepath.Join(r.dir, "bin")
	require.NoError(t, os.Mkdir(bin, 0o700))
	built := "-o bin/cluster"
	for _, name := range append(framework.SplitPrograms(), "holdfast", "etcdctl") {
		require.NoError(t, os.Symlink(framework.Program(t, name), filepath.Join(bin, name)))
		built += " -o bin/" + name
	}
	// The wrapper moves the ports that neither the page nor the Makefile spells out.
	wrapper := fmt.Sprintf(`#!/bin/sh
case "$1" in
standalone) set -- "$@" --listen-peer-urls %[1]s --initial-advertise-peer-urls %[1]s --initial-cluster default=%[1]s ;;
start) ;;
*) set -- "$@" --free-ports ;;
esac
exec '%[2]s' "$@"
`, r.shifted("http://127.0.0.1:2380"), framework.Program(t, "cluster"))
	require.NoError(t, os.WriteFile(filepath.Join(bin, "cluster"), []byte(wrapper), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(r.dir, "Makefile"), []byte(r.shifted(framework.Makefile(t))), 0o600))
	r.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + r.dir, "ETCDCTL_ENDPOINTS=" + r.shifted("127.0.0.1:2379"),
		"ETCDCTL_DIAL_TIMEOUT=30s", "ETCDCTL_COMMAND_TIMEOUT=30s", "BUILT=" + built,
	}
	r.shell = openTerminal(t, r.dir, r.env)
	r.shell.run(t, `make() { command make $BUILT "$@"; }`)
	return r
}

// freeShift returns an offset at which the ports of three members are free. They lie between the
// range of runner.FreePorts and the kernel's ephemeral range.
func freeShift(t *testing.T) int {
	t.Helper()
	for range 100 {
		shift, free := 32001+rand.IntN(500)-2379, true
		for _, port := range []int{2379, 2380, 2381, 2400, 2479, 2480, 2481, 2579, 2580, 2581} {
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:"+strconv.Itoa(port+shift))
			free = err == nil && l.Close() == nil && free
		}
		if free {
			return shift
		}
	}
	t.Fatal("no free ports")
	return 0
}

func (r *reader) shifted(text string) string {
	return defaultPort.ReplaceAllStringFunc(text, func(port string) string {
		n, _ := strconv.Atoi(port) // the pattern matches only digits
		return strconv.Itoa(n + r.shift)
	})
}

func (r *reader) stopServer(t *testing.T) {
	t.Helper()
	if r.server != nil {
		r.server.interrupt(t)
		r.server, r.dev = nil, false
	}
}

// startDev runs `holdfast dev` in a terminal of its own.
func (r *reader) startDev(t *testing.T, command string) {
	t.Helper()
	r.stopServer(t)
	// Holding this port, as another dev cluster would, makes it take free ports instead of the defaults.
	if claim, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:2379"); err == nil {
		defer claim.Close()
	}
	r.server, r.dev = openTerminal(t, r.dir, r.env), true
	r.servers++
	r.server.start(t, "PATH=$PWD/bin:$PATH; exec "+command)
	r.shell.run(t, r.server.await(t, `(export ETCDCTL_ENDPOINTS=\S+)\n`)[1])
}

// script runs an sh block. A block that starts a process in the background runs as a whole, and any
// other block line by line.
func (r *reader) script(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, " &\n") {
		r.shell.run(t, r.shifted(text))
		return
	}
	for line := range strings.Lines(strings.ReplaceAll(text, "\\\n", "")) {
		command, _, _ := strings.Cut(line, " #")
		r.command(t, strings.TrimSpace(command))
	}
}

// transcript runs a console block: each "$ " line is a command, followed by its output.
func (r *reader) transcript(t *testing.T, text string) {
	t.Helper()
	for _, step := range strings.Split("\n"+text, "\n$ ")[1:] {
		command, want, _ := strings.Cut(step, "\n")
		require.Equal(t, strings.TrimSpace(r.shifted(want)), strings.TrimSpace(r.command(t, command)), command)
	}
}

// command runs one command and returns its output, if it is one that finishes.
func (r *reader) command(t *testing.T, command string) string {
	t.Helper()
	t.Log("$", command)
	switch {
	case strings.HasPrefix(command, "git clone "): // the reader's directory stands for the clone
		require.Equal(t, cloneCommand(t), command)
	case command == "make run" || command == "make cluster":
		r.stopServer(t)
		r.server = openTerminal(t, r.dir, r.env)
		r.servers++
		r.server.start(t, "exec "+command+" $BUILT")
		r.shell.run(t, "export ETCDCTL_ENDPOINTS="+r.server.await(t, readyLine)[1])
		_, page := framework.Get(t, r.server.await(t, `the console will be at (\S+)\n`)[1])
		require.Contains(t, page, "<title>Holdfast</title>")
	case command == "holdfast dev" || strings.HasPrefix(command, "bin/holdfast dev --members"):
		r.startDev(t, command)
	case strings.HasPrefix(command, "export ETCDCTL_ENDPOINTS="): // it is set to the ports of the ready line
		require.Equal(t, strings.Count(r.server.await(t, readyLine)[1], ","), strings.Count(command, ","))
	case command == "holdfast dev -- go test ./...":
		r.shell.run(t, "holdfast dev -- holdfast ctl put key value")
	case strings.HasPrefix(command, "holdfast dev "):
		return r.shell.run(t, strings.Replace(command, " m1", " "+r.leader, 1))
	case command == "holdfast status" && r.leader == "":
		r.leader = regexp.MustCompile(`(?m)^(m\d) +leader`).FindStringSubmatch(r.shell.run(t, command))[1]
	case command == "holdfast status": // the tour runs it again while that member is down
		output := r.statusAfterElection(t)
		require.Contains(t, output, "down: "+r.leader)
		require.Contains(t, output, "one more failure stops writes")
	case command == "holdfast ctl put greeting again": // the tour runs it after a kill
		r.shell.run(t, "kill -9 "+r.server.await(t, `(?m)^proxy1 pid (\d+) metrics`)[1])
		r.server.await(t, `proxy1 pid \d+ exited`)
		return r.shell.run(t, command)
	case regexp.MustCompile(`^(make (test|bench|images|lint|ci)|docker)`).MatchString(command):
		// These are too slow or need Docker. TestNamedTargetsExist checks that they exist.
	default:
		return r.shell.run(t, r.shifted(command))
	}
	return ""
}

// statusAfterElection returns the output of `holdfast status`, which must fail. As the tour says, it runs
// the command again while that reports no leader.
func (r *reader) statusAfterElection(t *testing.T) string {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for {
		output := r.shell.run(t, "if holdfast status; then false; fi")
		if !strings.Contains(output, "no leader") || time.Now().After(deadline) {
			return output
		}
	}
}
