package process

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/process/command"
	"github.com/holdfastdb/holdfast/services/process/health"
)

// AsPeer completes a command that takes the server's settings and calls the members. run gets the parsed flags and a
// Process with only Logger, Network and Stdout.
func AsPeer(c command.Command, run func(context.Context, *pflag.FlagSet, *Process) error) command.Command {
	c.Details = "Accepts the same flags, environment variables and configuration file as the server,\n" +
		"and calls the members' peer URLs with its peer certificate."
	c.RunWithSettings = func(ctx context.Context, in command.Input) error {
		logger := slog.New(terminalHandler{w: in.Stderr, level: slog.LevelWarn})
		p := &Process{Logger: logger, Network: network.New(logger), Stdout: in.Stdout}
		err := p.Network.ConfigureTLS(*in.TLS, "")
		if err == nil {
			err = run(ctx, in.Flags, p)
		}
		return errors.Join(err, p.Network.Close())
	}
	return c
}

// healthCommand takes the server's own settings, so that a container's health check finds the port
// from the same variables or configuration file as the server.
func (prog Program) healthCommand() *command.Command {
	flag, urls := "listen-metrics-urls", prog.Flags.MetricsURLs
	if prog.HealthURLs != nil {
		flag, urls = "listen-client-urls", prog.HealthURLs
	}
	return &command.Command{
		Name:    health.Command,
		Summary: "Check a running process on this host; exit with 0 if it is healthy and 1 if not.",
		Details: fmt.Sprintf("Requests /health from the first of --%s. Accepts the same flags,\n"+
			"environment variables and configuration file as the server. Over TLS it presents\n"+
			"--client-cert-file, or else --cert-file, and does not verify the server.", flag),
		ServerFlags: []string{flag, "config-file", "cert-file", "key-file", "client-cert-file", "client-key-file"},
		RunWithSettings: func(ctx context.Context, in command.Input) error {
			if own := prog.HealthHTTPURLs; own != nil && len(own.List()) > 0 {
				return checkHealth(ctx, in, "listen-client-http-urls", own)
			}
			return checkHealth(ctx, in, flag, urls)
		},
	}
}

// checkHealth queries the first of urls. The server is not verified: its certificate need not name a
// local address, --trusted-ca-file need not hold its CA, and the request carries no secret.
func checkHealth(ctx context.Context, in command.Input, flag string, urls *config.URLs) error {
	return health.OwnTLS(ctx, in.Stdout, flag, urls.DialAddresses(), func() (*tls.Config, error) {
		r := in.TLS.Client
		store, err := certs.Load(certs.Config{
			CertFile: r.CertFile, KeyFile: r.KeyFile,
			ClientCertFile: r.ClientCertFile, ClientKeyFile: r.ClientKeyFile,
			CipherSuites: in.TLS.CipherSuites, SkipServerVerification: true,
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		return store.ClientConfig(), nil
	})
}
