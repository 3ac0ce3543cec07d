package connect

import (
	"os"
	"slices"
	"strings"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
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

func readPassword(file string) (string, error) {
	text, err := os.ReadFile(file)
	return strings.TrimRight(string(text), "\r\n"), err
}

// candidates returns the passwords to try, in order.
func (p *password) candidates() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rotates() {
		if current, err := readPassword(p.file); err == nil && current != "" { // the file may be half replaced
			return withFirst(p.known, current)
		}
	}
	return p.known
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

// outdatedPasswordError is a refused login that is [Transient], because the password file worked before and may be
// updated soon.
type outdatedPasswordError struct{ file string }

func (e outdatedPasswordError) Error() string {
	return "authentication failed: the password in " + e.file + " no longer works; write the new one to that file"
}

func (e outdatedPasswordError) GRPCStatus() *status.Status {
	return status.New(codes.Unavailable, e.Error())
}

func (outdatedPasswordError) Unwrap() error { return rpctypes.ErrGRPCAuthFailed }
