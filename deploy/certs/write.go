package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

const caValidity = 10 * 365 * 24 * time.Hour

// write issues the certificates into root, with the CAs in root/ca.
//
// Containers run under their own user IDs, so the services' directories and files are readable by
// all. Other users of the host cannot reach them, because root itself has mode 0700; a bind mount of
// a subdirectory does not pass through it.
func write(root string, all []certificate) error {
	if err := makePrivateDir(root); err != nil {
		return err
	}
	authorities := map[string]*certs.Authority{}
	for _, name := range []string{clientCA, peerCA, natsCA} {
		var err error
		if authorities[name], err = openAuthority(filepath.Join(root, "ca"), name); err != nil {
			return err
		}
	}
	for _, c := range all {
		if err := c.write(filepath.Join(root, c.dir), authorities[c.ca]); err != nil {
			return err
		}
	}
	return writeRootPassword(filepath.Join(root, "consensus-node", "root-password"))
}

// writeRootPassword writes a random password for --initial-root-password-file, unless the file exists.
func writeRootPassword(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.WriteFile(path, []byte(rand.Text()), 0o600); err != nil {
		return err
	}
	return os.Chmod(path, 0o644) //nolint:gosec // see the function write
}

func makePrivateDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return failure.New(failure.Config, fmt.Sprintf("%s has mode %#o, so other users could read the keys: run chmod 700 on it", dir, mode))
	}
	return nil
}

// openAuthority reads a CA from dir, or creates it if neither of its files exists.
func openAuthority(dir, name string) (*certs.Authority, error) {
	certFile, keyFile := filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
	cert, certErr := os.ReadFile(certFile)
	key, keyErr := os.ReadFile(keyFile)
	if errors.Is(certErr, fs.ErrNotExist) && errors.Is(keyErr, fs.ErrNotExist) {
		authority, err := certs.NewAuthority(certs.Request{CommonName: "development " + name, Validity: caValidity})
		if err != nil {
			return nil, err
		}
		return authority, authority.Pair().Write(certFile, keyFile)
	}
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	authority, err := certs.ParseAuthority(certs.Pair{Cert: cert, Key: key})
	if err != nil {
		return nil, fmt.Errorf("cannot use %s with %s: %w", certFile, keyFile, err)
	}
	return authority, nil
}

func (c certificate) write(dir string, authority *certs.Authority) error {
	pair, err := authority.Issue(c.request)
	if err != nil {
		return err
	}
	keyFile, caFile := filepath.Join(dir, c.name+".key"), filepath.Join(dir, c.ca+".crt")
	if err := pair.Write(filepath.Join(dir, c.name+".crt"), keyFile); err != nil {
		return err
	}
	if err := os.WriteFile(caFile, authority.Pair().Cert, 0o600); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), os.Chmod(keyFile, 0o644), os.Chmod(caFile, 0o644)) //nolint:gosec // see the function write
}
