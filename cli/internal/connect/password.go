package connect

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/config"
)

// password supplies a user's password, whose file may change before or after the cluster does. It is safe for
// concurrent use.
type password struct {
	// file is empty if the password came from a flag.
	file string

	mu sync.Mutex
	// known holds the passwords that were last accepted, the latest first. It begins with the initial one.
	known []string
}

// knownMax limits the remembered passwords. Two clusters that share them may each have another, besides a new one.
const knownMax = 3

// SharePassword makes the client also try the passwords with which other has logged in, for a cluster that copies the
// users of other's. Call it before either client is used.
func (c *Client) SharePassword(other *Client) { c.dialer.password = other.dialer.password }

// withFirst returns a copy of the list that begins with text, and has it only once.
func withFirst(list []string, text string) []string {
	others := slices.DeleteFunc(slices.Clone(list), func(other string) bool { return other == text })
	return append([]string{text}, others...)
}

// ReadPassword returns the one or two passwords that a file can mean: its text without the final line breaks, and
// without the byte order mark and the space that an editor may have added. A password can contain those too.
func ReadPassword(file string) ([]string, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	plain, err := config.Credential(data)
	exact := strings.TrimRight(string(data), "\r\n")
	switch {
	case err != nil || !utf8.ValidString(plain):
		return nil, fmt.Errorf("%s is not UTF-8 text", file)
	case exact == plain || !utf8.ValidString(exact):
		return []string{plain}, nil
	}
	return []string{exact, plain}, nil
}

// candidates returns the passwords to try, in order.
func (p *password) candidates() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.known
	if !p.rotates() {
		return list
	}
	current, err := ReadPassword(p.file)
	if err != nil || current[0] == "" { // the file may be half replaced
		return list
	}
	for _, text := range slices.Backward(current) {
		list = withFirst(list, text)
	}
	if slices.Contains(current, p.known[0]) { // each refused login is logged, and costs the cluster a hash
		list = withFirst(list, p.known[0])
	}
	return list
}

// rotates reports whether the password has a file that can be read again, which a pipe cannot.
func (p *password) rotates() bool {
	info, err := os.Stat(p.file)
	return p.file != "" && (err != nil || info.Mode().IsRegular())
}

func (p *password) accepted(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	known := withFirst(p.known, text)
	p.known = known[:min(len(known), knownMax)]
}

// loginError is rpctypes.ErrGRPCAuthFailed with a text that names the cause. Its code decides whether it is
// [Transient].
type loginError struct {
	code codes.Code
	text string
}

func (e loginError) Error() string              { return e.text }
func (e loginError) GRPCStatus() *status.Status { return status.New(e.code, e.text) }
func (loginError) Unwrap() error                { return rpctypes.ErrGRPCAuthFailed }

// refusal returns the error for a login that has failed with all of the passwords.
func (d *Dialer) refusal(passwords []string) error {
	switch {
	case strings.TrimSpace(strings.Join(passwords, "")) != "":
		return rpctypes.ErrGRPCAuthFailed
	case d.password.file != "":
		return loginError{codes.InvalidArgument, "the password file " + d.password.file + " is empty"}
	}
	const text = "no password was given for the user %q: enter it when asked, or use --%spassword-file"
	return loginError{codes.InvalidArgument, fmt.Sprintf(text, d.user, d.prefix)}
}
