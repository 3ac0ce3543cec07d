package segment

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // a hybrid key adds 1.5 KB to each segment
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
	const bytesMax = 1 << 24 // as in package age
	data, err := io.ReadAll(transform.NewReader(io.LimitReader(file, bytesMax), unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, err
	}
	keys := &Keys{}
	if keys.identities, err = parseIdentities(string(data)); err != nil {
		return nil, fmt.Errorf("%s is not an age identity file: %w", path, err)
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

// parseIdentities is age.ParseIdentities, except that it ignores the space around each line and returns at least one
// identity. No error advises a new key, which could not read an existing backup.
func parseIdentities(text string) (identities []age.Identity, _ error) {
	for i, line := range strings.Split(text, "\n") {
		line = strings.Trim(line, " \t\r\u00a0\ufeff")
		if line == "" || line[0] == '#' {
			continue
		}
		parsed, err := age.ParseIdentities(strings.NewReader(line))
		switch {
		case err == nil:
			identities = append(identities, parsed...)
		case strings.HasPrefix(line, "age1"):
			return nil, fmt.Errorf("line %d is a public key, but the secret key is needed", i+1)
		case strings.HasPrefix(line, secretKeyPrefix):
			return nil, fmt.Errorf("the key in line %d is incomplete or altered: copy it again", i+1)
		default:
			return nil, fmt.Errorf("line %d does not start with %s", i+1, secretKeyPrefix)
		}
	}
	if identities == nil {
		return nil, errors.New("it is empty, or has only comments")
	}
	return identities, nil
}

const secretKeyPrefix = "AGE-SECRET-KEY-" //nolint:gosec // not a secret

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
