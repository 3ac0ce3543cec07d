package operator

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// withEnvAndDev runs a test twice. It gets bash with a script in which $RUN is `env` or `holdfast dev --`,
// in an empty directory and a session of its own.
func withEnvAndDev(t *testing.T, script string, test func(t *testing.T, bash *exec.Cmd)) {
	t.Helper()
	for name, run := range map[string]string{"env": "env", "dev": "holdfast dev --"} {
		t.Run(name, func(t *testing.T) {
			bash := exec.Command("bash", "-c", script)
			bash.Dir, bash.Env = t.TempDir(), devCommand(t).Env
			bash.Env = append(bash.Env, "RUN="+run)
			bash.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
			test(t, bash)
		})
	}
}

func requireOutput(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	var stdout strings.Builder
	cmd.Stdout = &stdout // so the wait includes every process that can still write to it
	script := launch.Start(t, cmd, timeout)
	require.Zero(t, script.ExitCode(t), stdout.String())
	require.Equal(t, want, strings.TrimSpace(stdout.String()))
}

func TestDevRunsACommandAsEnvDoes(t *testing.T) {
	t.Parallel()
	// status prints how its child has ended, which a shell's $? cannot distinguish from an exit code.
	const status = `status() { perl -e 'system @ARGV; printf "signal %d code %d\n", $? & 127, $? >> 8' "$@"; }; `
	for name, test := range map[string]struct{ script, want string }{
		"death by a signal": {
			status + `ulimit -c 0; for s in INT SEGV 40; do status $RUN sh -c "kill -$s \$\$"; done
			status $RUN sh -c 'exit 130'`,
			"signal 2 code 0\nsignal 11 code 0\nsignal 40 code 0\nsignal 0 code 130",
		},
		"one signal to the group arrives once": {
			`trap : TERM
			$RUN perl -e '$SIG{TERM} = sub { $n++ }; $SIG{USR1} = sub { print "$n\n"; exit }; kill TERM => -getpgrp;
				select undef, undef, undef, 0.1; kill USR1 => $$; sleep 60'`,
			"1",
		},
		"any signal to the pid arrives": {
			`mkfifo f; $RUN perl -e '$SIG{USR1} = sub { print "got it\n"; exit }; open F, ">f"; close F; sleep 60' &
			cat f; kill -USR1 $!; wait $!`,
			"got it",
		},
		"ignored signals": {
			`trap '' HUP INT TSTP; $RUN sh -c 'kill -HUP $$; kill -INT $$; kill -TSTP $$; echo alive'`, "alive",
		},
		"job control": {
			`set -m; $RUN sh -c 'kill -STOP $$; echo resumed'; echo $?; fg >/dev/null`, "147\nresumed",
		},
		"a filter that outlives the command": {
			`mkfifo returned; exec 3<>returned; $RUN bash -c 'exec > >(read <&3; wc -l); seq 1000'; echo >&3`, "1000",
		},
		"a closed pipe": {`$RUN yes | head -1; echo ${PIPESTATUS[0]}`, "y\n141"},
		"descriptors": {
			`exec 3>&1 9</dev/null; echo in | $RUN sh -c 'cat; echo three >&3'
			[ "$($RUN ls /proc/self/fd)" = "$(ls /proc/self/fd)" ]`,
			"in\nthree",
		},
		"no other process keeps a descriptor": {
			`{ exec 8>lock; flock 8; exec $RUN sh -c 'exec 8>&-; flock -n lock echo unlocked'; }`, "unlocked",
		},
		"descriptors at and above the limit": {
			`exec 255>at 300>above; ulimit -n 256; $RUN bash -c 'echo 255 >&255; cat at /proc/self/fd/300'`, "255",
		},
		"no other process keeps a high descriptor": {
			`ulimit -n 256; exec 255>lock; flock 255; exec $RUN bash -c 'exec 255>&-; flock -n lock echo unlocked'`,
			"unlocked",
		},
		"most descriptors in use": {
			`ulimit -n 256; for fd in {3..230}; do eval "exec $fd</dev/null"; done
			[ "$($RUN ls /proc/self/fd)" = "$(ls /proc/self/fd)" ] && echo same`,
			"same",
		},
		"a low limit on descriptors": {`ulimit -n 32; $RUN sh -c 'ulimit -n'`, "32"},
		"no children":                {`$RUN perl -e 'alarm 30; print wait'`, "-1"},
		"limits": {
			`ulimit -Sn 200; ulimit -Sc 0; $RUN sh -c 'ulimit -n; grep core /proc/$$/limits | tr -s " " | cut -d" " -f5'
			[ $($RUN cat /proc/self/timerslack_ns) = $(cat /proc/self/timerslack_ns) ]`,
			"200\n0",
		},
		"a script without #!": {
			`echo 'echo "$0 $1"' >s; chmod +x s; $RUN ./s 'a b'; PATH=:$PATH $RUN s c | tr -d ./`, "./s a b\ns c",
		},
		"cannot run": {
			`touch plain; printf '#!/missing\n' >lost; chmod +x lost
			for c in missing ./lost plain / plain/x; do PATH=$PWD:$PATH $RUN $c; echo $?; done`,
			"127\n127\n126\n126\n126",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withEnvAndDev(t, test.script, func(t *testing.T, bash *exec.Cmd) { requireOutput(t, bash, test.want) })
		})
	}
}

func TestCtrlCStopsALoopAroundDev(t *testing.T) {
	t.Parallel()
	const loop = `for i in 1 2; do $RUN perl -e "print qq(round $i\n); sleep 600 if $i == 1"; done`
	withEnvAndDev(t, loop, func(t *testing.T, bash *exec.Cmd) {
		script, keyboard := startOnTerminal(t, bash)
		script.Await(t, "round 1")
		_, err := keyboard.WriteString("\x03")
		require.NoError(t, err)
		require.Equal(t, -1, script.ExitCode(t), "the signal ends the script")
		require.NotContains(t, script.Output(), "round 2")
	})
}

func TestCtrlZSuspendsTheCommandOfDev(t *testing.T) {
	t.Parallel()
	const job = `set -m; $RUN sh -c 'echo running; read line; echo "got $line"'; echo "stopped with $?"; fg`
	withEnvAndDev(t, job, func(t *testing.T, bash *exec.Cmd) {
		script, keyboard := startOnTerminal(t, bash)
		for _, step := range [][2]string{{"running", "\x1a"}, {"stopped with 148", "text\n"}} {
			script.Await(t, step[0])
			_, err := keyboard.WriteString(step[1])
			require.NoError(t, err)
		}
		require.Zero(t, script.ExitCode(t))
		require.Contains(t, script.Output(), "got text")
	})
}

func TestDevAsAnotherUser(t *testing.T) {
	t.Parallel()
	need.That(t, os.Geteuid() == 0, "changing the user needs root")
	// The user may not be able to reach the checkout.
	bin, err := os.MkdirTemp("", "bin")
	require.NoError(t, err)
	defer os.RemoveAll(bin)
	require.NoError(t, os.Chmod(bin, 0o755))
	require.NoError(t, exec.Command("cp", framework.Program(t, "holdfast"), filepath.Join(bin, "holdfast")).Run())
	as := `cd /; chmod 777 $TMPDIR; PATH=` + bin + `:$PATH; as="setpriv --clear-groups --regid 65534 --reuid"; `

	withEnvAndDev(t, as+`$as 65534 $RUN sh -c 'id -u; exit 3'; echo $?`, func(t *testing.T, bash *exec.Cmd) {
		requireOutput(t, bash, "65534\n3")
	})
	bash := exec.Command("bash", "-c", as+`$as 65534 holdfast dev --members 2 -- sh -c '
		holdfast dev kill m2 | cut -d, -f1'
		holdfast dev --members 2 -- $as 65534 holdfast dev kill m2 2>&1 | grep -o "belongs to another user"`)
	bash.Env = devCommand(t).Env
	requireOutput(t, bash, "killed m2\nbelongs to another user")
}
