package peerauth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// secretBytesMin is the length of the shortest secret. Guesses are not rate-limited.
const secretBytesMin = 16

// LoadSecret reads --cluster-secret-file, and follows its changes. Each line is a secret or a comment. The process
// sends the first secret and accepts all, so that it can be replaced without an outage. The error is of kind
// failure.Config.
func (g *Guard) LoadSecret(path string, create bool, logger *slog.Logger) error {
	if _, err := os.Stat(path); create && errors.Is(err, fs.ErrNotExist) {
		if err := createSecret(path); err != nil {
			return failure.Wrap(failure.Config, "cannot create --cluster-secret-file", err)
		}
	}
	secrets, err := certs.Watch(logger, parseSecrets, path)
	if err != nil {
		return failure.Wrap(failure.Config, "--cluster-secret-file", err)
	}
	g.update(func(s *state) { s.secrets = secrets })
	return nil
}

// createSecret writes a random secret to path, unless another process is faster. The file appears complete or not
// at all.
func createSecret(path string) error {
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name()) //nolint:errcheck // a leftover does no harm
	_, err = fmt.Fprintln(file, rand.Text())
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Link(file.Name(), path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// parseSecrets returns the proof for each line. It is a hash, so that a header can carry a secret of any bytes.
func parseSecrets(contents [][]byte) (proofs []string, _ error) {
	const remedy = "write a random secret to it, for example with `openssl rand -hex 32`"
	lines, err := config.CredentialLines(contents[0])
	if err != nil {
		return nil, err
	}
	for _, secret := range lines {
		switch {
		case len(secret) >= secretBytesMin:
			sum := sha256.Sum256([]byte(secret))
			proofs = append(proofs, hex.EncodeToString(sum[:]))
		case len(secret) > 0:
			return nil, fmt.Errorf("it has a line of fewer than %d characters: %s", secretBytesMin, remedy)
		}
	}
	if len(proofs) == 0 {
		return nil, errors.New("it is empty, or has only comments: " + remedy)
	}
	return proofs, nil
}

func (s *state) secretProofs() []string {
	if s.secrets == nil {
		return nil
	}
	return s.secrets.Get()
}
