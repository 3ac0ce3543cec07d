package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// handshakeSymptoms are parts of gRPC's errors for a connection that was accepted and never became ready.
// gRPC keeps only the text, which depends on whether a read or a write noticed the failure first.
var handshakeSymptoms = []string{"preface", "handshake failed", "failed to write", "broken pipe", "write: connection reset"}

// diagnosis explains why connections to one address fail, if the cause is a TLS setting.
type diagnosis struct {
	*Dialer
	target string
}

func (d diagnosis) unary(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	return d.explain(ctx, invoke(ctx, method, request, response, conn, options...))
}

func (d diagnosis) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	return stream, d.explain(ctx, err)
}

// explain returns err, or an error with the same code that names the cause and the remedy.
func (d diagnosis) explain(ctx context.Context, err error) error {
	if status.Code(err) != codes.Unavailable || strings.Contains(err.Error(), net.ErrClosed.Error()) || // gRPC's connect timeout
		!slices.ContainsFunc(handshakeSymptoms, func(symptom string) bool { return strings.Contains(err.Error(), symptom) }) {
		return err
	}
	if cause := d.cause(ctx); cause != "" {
		return status.Error(codes.Unavailable, cause)
	}
	return err
}

// cause probes the address, and returns "" if it finds nothing wrong with the TLS settings.
func (d diagnosis) cause(ctx context.Context) string {
	socket, _ := config.ParseSocket(d.target) // an invalid address fails the probe
	settings, requested := d.store.ClientConfig(), false
	settings.ServerName, settings.NextProtos = cmp.Or(d.serverName, socket.ServerName()), []string{"h2"}
	if settings.GetClientCertificate == nil {
		settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			requested = true
			return &tls.Certificate{}, nil
		}
	}
	err := d.probe(ctx, socket, settings)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	_, plaintext := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err)
	alert := ok && op.Op == "remote error"
	switch flag := "--" + d.prefix; {
	case !socket.TLS && (err == nil || unverified || alert):
		return fmt.Sprintf("the server expects TLS: use an https:// endpoint, and name its CA with %scacert", flag)
	case !socket.TLS:
		return ""
	case plaintext:
		return "the server does not use TLS: use an http:// endpoint"
	case unverified:
		return fmt.Sprintf("%v: check %scacert, and that the server's certificate names the endpoint's host", err, flag)
	case alert && requested:
		return fmt.Sprintf("the server requires a client certificate: set %[1]scert and %[1]skey", flag)
	case alert:
		return fmt.Sprintf("the server refused the TLS handshake (%v): check that it trusts %scert; its log has the reason", op.Err, flag)
	}
	return ""
}

// probe makes a TLS connection and sends no data on it.
func (d *Dialer) probe(ctx context.Context, socket config.Socket, settings *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	plain, err := d.dialResponsive(ctx, host.Current(), socket)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = plain.Close() })
	conn := tls.Client(plain, settings)
	if err = conn.HandshakeContext(ctx); err == nil && socket.TLS { // TLS 1.3 refuses a client after the client's side of the handshake has finished
		_, err = conn.Read(make([]byte, 1))
	}
	return err
}
