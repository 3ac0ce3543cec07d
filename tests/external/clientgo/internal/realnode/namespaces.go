package realnode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

// environment has none of the user's variables, which could point a command at another cluster.
var environment = []string{
	"PATH=/opt/bin:/opt/programs:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
	"HOME=" + home,
	"KUBECONFIG=/etc/kubernetes/admin.conf",
}

// namespaces is a process that keeps a set of Linux namespaces alive.
type namespaces struct {
	pid    string
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr bytes.Buffer
}

// startNamespaces starts a program that prints the ID of such a process, and ends with its standard input.
func startNamespaces(program string, args ...string) (*namespaces, error) {
	s := &namespaces{cmd: exec.Command(program, args...)}
	s.cmd.Env = environment
	s.cmd.Stderr = &s.stderr
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not interrupt its cleanup
	stdout, err := s.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.stdin, err = s.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	if _, err := fmt.Fscanln(stdout, &s.pid); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *namespaces) command(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"--target", s.pid, "--net", "--mount", "--pid", "--uts", "--ipc", "--"}
	cmd := exec.CommandContext(ctx, "nsenter", append(enter, args...)...)
	cmd.Env = environment
	// nsenter does not pass a signal on to its child.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

func (s *namespaces) close() error {
	s.stdin.Close()
	if err := s.cmd.Wait(); err != nil {
		return fmt.Errorf("%s: %w: %s", s.cmd, err, &s.stderr)
	}
	return nil
}
