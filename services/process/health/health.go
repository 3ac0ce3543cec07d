// Package health implements the health subcommand, which queries a running process on the same
// host. Container runtimes check health by a command's exit code, and images that hold only a
// static binary have no shell or curl.
//
// Requests use HTTP/1, ignore proxy environment variables and time out after Timeout. The
// package does not depend on any service.
package health

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// Command is the first argument that runs a health check instead of the service.
const Command = "health"

// Timeout is the timeout of one health check. It is shorter than the timeouts commonly configured
// in container runtimes.
const Timeout = 4 * time.Second

// answerBytesMax limits how much of a response is printed.
const answerBytesMax = 4 << 10

// OwnTLS checks /health of the local process that listens on the first of addresses, which are listen
// addresses or URLs. It calls load if that one uses TLS.
//
// flag names the flag that supplied them. The error is of kind
// failure.Config if the address is missing or malformed, and failure.Unavailable if the check
// fails.
func OwnTLS(ctx context.Context, out io.Writer, flag string, addresses []string, load func() (*tls.Config, error)) error {
	if len(addresses) == 0 {
		return failure.New(failure.Config, fmt.Sprintf("--%s is empty: set it to the URL on which the process serves /health", flag))
	}
	socket, err := config.ParseSocket(addresses[0])
	if err != nil {
		return failure.Wrap(failure.Config, "--"+flag+" is malformed", err)
	}
	target, transport := url.URL{Scheme: "http", Host: localAddress(socket), Path: "/health"}, newTransport()
	if socket.TLS {
		target.Scheme = "https"
		if transport.TLSClientConfig, err = load(); err != nil {
			return err
		}
	}
	if socket.Network == "unix" {
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return host.Current().Dial(ctx, "unix", socket.Address)
		}
	}
	return fetch(ctx, out, target.String(), transport)
}

// localAddress returns the host of the URL at which this host reaches a listener.
func localAddress(socket config.Socket) string {
	host, port, err := net.SplitHostPort(socket.Address)
	switch ip := net.ParseIP(host); {
	case err != nil || socket.Network == "unix":
		return "localhost"
	case host == "" || ip != nil && ip.IsUnspecified():
		return net.JoinHostPort("localhost", port)
	}
	return socket.Address
}

// Ask fetches the URL and writes the response body to out. A status other than 200, or no response
// within Timeout, is an error of kind failure.Unavailable. An invalid URL is an error of kind
// failure.Config.
func Ask(ctx context.Context, out io.Writer, address string) error {
	parsed, err := url.Parse(address)
	if err != nil || parsed.Scheme != "http" || parsed.Host == "" {
		return failure.New(failure.Config, fmt.Sprintf("invalid health check URL %q: use http://host:port/path", address))
	}
	return fetch(ctx, out, address, newTransport())
}

func newTransport() *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: host.Current().Dial}
}

func fetch(ctx context.Context, out io.Writer, address string, transport *http.Transport) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return failure.Wrap(failure.Config, "cannot create a request for "+address, err)
	}
	client := &http.Client{Transport: transport}
	response, err := client.Do(request)
	if err != nil {
		return failure.Wrap(failure.Unavailable, "not healthy", err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	if err != nil {
		return failure.Wrap(failure.Unavailable, "not healthy: "+address, err)
	}
	text := strings.TrimSpace(string(body))
	if response.StatusCode != http.StatusOK {
		return failure.New(failure.Unavailable, fmt.Sprintf("not healthy: %s returned %s: %s", address, response.Status, text))
	}
	_, err = fmt.Fprintln(out, text)
	return err
}
