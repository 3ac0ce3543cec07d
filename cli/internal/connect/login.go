package connect

import (
	"context"
	"crypto/tls"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Login returns a context that carries the user's token, if there is a user and auth is enabled.
func (d *Dialer) Login(ctx context.Context, conn grpc.ClientConnInterface) (context.Context, error) {
	token, err := d.token(ctx, conn)
	return withToken(ctx, token), err
}

// User returns the name that the client logs in with, or else the common name of its certificate, or "".
func (c *Client) User() string {
	certificate := c.dialer.store.ClientConfig().GetClientCertificate
	if c.dialer.user != "" || certificate == nil {
		return c.dialer.user
	}
	if own, err := certificate(&tls.CertificateRequestInfo{}); err == nil && own.Leaf != nil {
		return own.Leaf.Subject.CommonName
	}
	return ""
}

// token logs in. It returns an empty token if there is no user or auth is disabled.
func (d *Dialer) token(ctx context.Context, conn grpc.ClientConnInterface) (string, error) {
	if d.user == "" || d.fixedToken != "" {
		return d.fixedToken, nil
	}
	passwords := d.password.candidates()
	for _, password := range passwords {
		response, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: d.user, Password: password})
		switch {
		case errors.Is(err, rpctypes.ErrGRPCAuthFailed):
			continue
		case errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled):
			return "", nil
		case err == nil:
			d.password.accepted(password)
		}
		return response.GetToken(), err
	}
	return "", d.refusal(passwords)
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// needsLogin reports whether a call was refused, without any effect, for lack of a current token.
func needsLogin(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty)
}
