package segment

import (
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"
)

// ErrKey is returned, wrapped, for an object that none of the keys decrypts.
var ErrKey = errors.New("encrypted")

// Keys are age identities. The first encrypts, and all decrypt. A nil *Keys means no encryption.
type Keys struct {
	recipient  age.Recipient
	identities []age.Identity
}

// NewKey returns the contents of a new key file.
func NewKey() (string, error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return "", err
	}
	return identity.String() + "\n", nil
}

// LoadKeys reads an age identity file. It returns nil for an empty path. Its errors do not quote the
// file.
func LoadKeys(path string) (*Keys, error) {
	if path == "" {
		return nil, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	keys := &Keys{}
	if keys.identities, err = age.ParseIdentities(file); err != nil {
		return nil, fmt.Errorf("%s is not an age identity file: create one with \"holdfast backup keygen\"", path)
	}
	switch first := keys.identities[0].(type) {
	case *age.X25519Identity:
		keys.recipient = first.Recipient()
	case *age.HybridIdentity:
		keys.recipient = first.Recipient()
	default:
		return nil, fmt.Errorf("the first key in %s cannot encrypt", path)
	}
	return keys, nil
}

type plain struct{ io.Writer }

func (plain) Close() error { return nil }

func (k *Keys) encrypt(w io.Writer) (io.WriteCloser, error) {
	if k == nil {
		return plain{w}, nil
	}
	return age.Encrypt(w, k.recipient)
}

func (k *Keys) decrypt(p prefix, r io.Reader) (io.Reader, error) {
	switch {
	case p.Flags&flagEncrypted == 0:
		return r, nil
	case k == nil:
		return nil, fmt.Errorf("%w: pass --encryption-key-file", ErrKey)
	}
	opened, err := age.Decrypt(r, k.identities...)
	if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
		return nil, fmt.Errorf("%w with a key that is not in --encryption-key-file", ErrKey)
	} else if err != nil {
		return nil, damaged("its encryption header is invalid")
	}
	return opened, nil
}
