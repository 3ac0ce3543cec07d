package standalone

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// busAuth authenticates the clients of the embedded NATS server. Only this process may publish,
// because its services trust the messages that they receive.
type busAuth struct {
	publisher busUser
	// subscribers is nil if external clients need no credentials.
	subscribers *certs.Watched[[]busUser]
	logger      *slog.Logger
}

// Check implements server.Authentication.
func (a *busAuth) Check(client server.ClientAuthentication) bool {
	if a.publisher.matches(client) {
		client.RegisterUser(&server.User{Username: a.publisher.name})
		return true
	}
	if a.subscribers == nil {
		client.RegisterUser(busUser{name: "anonymous"}.subscriber())
		return true
	}
	if a.subscribers.Err() != nil { // the previous users may include one that was to be removed
		return false
	}
	for _, user := range a.subscribers.Get() {
		if user.matches(client) {
			client.RegisterUser(user.subscriber())
			return true
		}
	}
	// The name is left out, because it could be a mistyped password.
	a.logger.Debug("refused a subscriber whose credentials are not in --bus-users-file", "address", client.RemoteAddress())
	return false
}

// busUser is a client of the embedded NATS server.
type busUser struct {
	name         string
	passwordHash [sha256.Size]byte // compared instead of the password, whose length would show in the timing
	nkey         nkeys.KeyPair     // if not nil, it replaces the password, and name is its public key
	subjects     []string          // the subjects that it may subscribe to; nil means all
}

func passwordUser(name, password string) busUser {
	return busUser{name: name, passwordHash: sha256.Sum256([]byte(password))}
}

// matches reports whether the client has presented this user's credentials.
func (u busUser) matches(client server.ClientAuthentication) bool {
	presented := client.GetOpts()
	if u.nkey == nil {
		hash := sha256.Sum256([]byte(presented.Password))
		return subtle.ConstantTimeCompare(hash[:], u.passwordHash[:]) == 1 && presented.Username == u.name
	}
	if presented.Nkey != u.name {
		return false
	}
	signature, err := base64.RawURLEncoding.DecodeString(presented.Sig)
	if err != nil { // some clients use the standard alphabet
		signature, err = base64.StdEncoding.DecodeString(presented.Sig)
	}
	return err == nil && u.nkey.Verify(client.GetNonce(), signature) == nil
}

// subscriber returns the user with permission to subscribe and none to publish.
func (u busUser) subscriber() *server.User {
	permissions := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{">"}}}
	if u.subjects != nil {
		permissions.Subscribe = &server.SubjectPermission{Allow: u.subjects}
	}
	return &server.User{Username: u.name, Permissions: permissions}
}

// parseBusUsers parses --bus-users-file. Each line has NAME:PASSWORD or a public user NKey, and then
// the subjects that the user may subscribe to. Errors do not quote the file.
func parseBusUsers(contents [][]byte) ([]busUser, error) {
	if len(contents[0]) == 0 { // it is probably being written
		return nil, errors.New("the file is empty: add a user, or a comment to admit none")
	}
	lines, err := config.CredentialLines(contents[0])
	if err != nil {
		return nil, err
	}
	var users []busUser
	for i, line := range lines {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		user, err := parseBusUser(fields[0], fields[1:])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		users = append(users, user)
	}
	return users, nil
}

func parseBusUser(credential string, subjects []string) (user busUser, err error) {
	switch name, password, _ := strings.Cut(credential, ":"); {
	case name != "" && password != "":
		user = passwordUser(name, password)
	case nkeys.IsValidPublicUserKey(credential):
		user.name = credential
		if user.nkey, err = nkeys.FromPublicKey(credential); err != nil {
			return user, err
		}
	default:
		return user, errors.New("expected NAME:PASSWORD or a public user NKey, which starts with U")
	}
	if len(subjects) == 0 {
		return user, errors.New("no subjects follow the credentials: list those that the user may subscribe to, or > for all")
	}
	for i, subject := range subjects {
		if !server.IsValidSubject(subject) {
			return user, fmt.Errorf("subject %d is malformed", i+1)
		}
	}
	user.subjects = subjects
	return user, nil
}
