package network

import (
	"crypto/tls"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// selfSignedYearsMax keeps a validity within the range of time.Duration.
const selfSignedYearsMax = 250

// selfSign sets the certificate of cfg to a self-signed one for the hosts of urls. It keeps the
// certificate in dir, under etcd's file names, and reuses it until it expires. If dir is empty, the
// certificate exists only in memory.
func selfSign(cfg *certs.Config, dir string, urls *config.URLs, years uint, logger *slog.Logger) error {
	if dir != "" {
		cfg.CertFile, cfg.KeyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
		if old, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile); err == nil && host.Now().Before(old.Leaf.NotAfter) {
			return makePrivate(dir)
		}
	}
	const year = 365 * 24 * time.Hour
	pair, err := certs.SelfSigned(certs.Request{
		Hosts: serverNames(urls), Validity: time.Duration(min(years, selfSignedYearsMax)) * year,
	})
	if err != nil {
		return err
	}
	logger.Info("generated a self-signed certificate", "file", cfg.CertFile, "urls", urls.Strings())
	if dir == "" {
		certificate, err := pair.TLS()
		cfg.Certificate = &certificate
		return err
	}
	if err := pair.Write(cfg.CertFile, cfg.KeyFile); err != nil {
		return err
	}
	return makePrivate(dir)
}

// makePrivate removes the access of other users to a directory that existed with a wider mode.
func makePrivate(dir string) error {
	const private = 0o700
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm()&^private == 0 {
		return err
	}
	return os.Chmod(dir, private) //nolint:gosec // a directory needs the execute bit
}

func serverNames(urls *config.URLs) []string {
	var names []string
	for _, url := range urls.Strings() {
		if socket, err := config.ParseSocket(url); err == nil && !slices.Contains(names, socket.ServerName()) {
			names = append(names, socket.ServerName())
		}
	}
	return names
}
