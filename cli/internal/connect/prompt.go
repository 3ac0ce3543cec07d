package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/term"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// UseLoginOf replaces the user and the password with those of other, without asking for the password again.
func (c *Flags) UseLoginOf(other *Flags) {
	c.User, c.Password, c.PasswordFile, c.token, c.asked = other.User, other.Password, other.PasswordFile, "", true
}

// lacksPassword reports whether the command line names a user, and nothing supplies the password.
func (c *Flags) lacksPassword() bool {
	declared := c.timeouts != nil
	return declared && !c.asked && c.User != "" && !strings.Contains(c.User, ":") &&
		c.Password == "" && c.PasswordFile == "" && c.token == ""
}

// askPassword reads the password from standard input, as etcdctl does. A script may name a user while auth is off,
// and have other data there, so it reads only if the cluster needs a password or, on a terminal, may need one.
func (c *Flags) askPassword(ctx context.Context, d *Dialer) (err error) {
	c.asked = true
	terminal := term.IsTerminal(int(os.Stdin.Fd()))
	if enabled, known := d.authEnabled(ctx, c.Endpoints); !enabled && (known || !terminal) {
		return nil
	}
	prompt := "Password: "
	if c.prefix != "" {
		prompt = fmt.Sprintf("Password for --%suser: ", c.prefix)
	}
	if c.Password, err = AskPassword(ctx, prompt); err != nil {
		return err
	}
	d.password.known = []string{c.Password}
	return nil
}

// authEnabled asks the first endpoint that answers. A refusal counts as a yes.
func (d *Dialer) authEnabled(ctx context.Context, endpoints []string) (enabled, known bool) {
	for _, endpoint := range endpoints {
		conn, err := d.Dial(endpoint)
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, CallTimeout)
		response, err := pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
		cancel()
		_ = conn.Close() // the call has ended
		if needsLogin(err) || !Transient(err) {
			return err != nil || response.GetEnabled(), true
		}
	}
	return false, false
}

// AskPassword returns a line of standard input without the space around it, as etcdctl does. On a terminal it
// prompts, and hides the input. Its errors have the kind failure.Config.
func AskPassword(ctx context.Context, prompt string) (string, error) {
	password, err := readSecret(ctx, prompt)
	if err != nil {
		return "", failure.Wrap(failure.Config, "cannot read the password", err)
	}
	return password, nil
}

func readSecret(ctx context.Context, prompt string) (string, error) {
	read := readLine
	if fd := int(os.Stdin.Fd()); term.IsTerminal(fd) {
		state, err := term.GetState(fd)
		if err != nil {
			return "", err
		}
		defer term.Restore(fd, state) //nolint:errcheck // needed only after an interrupt, which is the error
		fmt.Fprint(os.Stderr, prompt)
		defer fmt.Fprintln(os.Stderr)
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	var line []byte
	done := make(chan error, 1)
	go func() { // ends with the process if the wait is interrupted
		var err error
		line, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return strings.TrimSpace(string(line)), err
	case <-ctx.Done():
		return "", errors.New("interrupted")
	}
}

// readLine reads no further than the end of the line, because a second password may follow.
func readLine() (line []byte, _ error) {
	const bytesMax = 4096
	for next := make([]byte, 1); len(line) < bytesMax; line = append(line, next[0]) {
		if _, err := io.ReadFull(os.Stdin, next); err != nil || next[0] == '\n' {
			return line, err
		}
	}
	return nil, errors.New("the line on standard input is too long")
}
