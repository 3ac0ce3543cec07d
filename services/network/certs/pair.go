package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Pair is a certificate and its private key, both in PEM.
type Pair struct{ Cert, Key []byte }

// TLS parses the pair for use in a tls.Config.
func (p Pair) TLS() (tls.Certificate, error) { return tls.X509KeyPair(p.Cert, p.Key) }

// Write stores the key with mode 0600 and then the certificate with mode 0644. Each file is replaced
// atomically. Missing directories are created with mode 0700.
func (p Pair) Write(certFile, keyFile string) error {
	if err := replaceFile(keyFile, p.Key, 0o600); err != nil {
		return fmt.Errorf("cannot write %s: %w", keyFile, err)
	}
	if err := replaceFile(certFile, p.Cert, 0o644); err != nil {
		return fmt.Errorf("cannot write %s: %w", certFile, err)
	}
	return nil
}

func replaceFile(path string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path))
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err = errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		_ = os.Remove(file.Name()) // the first error is the one to report
	}
	return err
}
