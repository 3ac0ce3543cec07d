package status

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// login holds etcdctl's flags for a user with a password.
type login struct{ user, password string }

func declareLogin(f *pflag.FlagSet) *login {
	l := &login{}
	f.StringVar(&l.user, "user", "", "User to log in as, as `name[:password]`. Logging in needs a quorum; a certificate does not.")
	f.StringVar(&l.password, "password", "", "Password of --user, whose name may then contain colons.")
	return l
}

// authenticate returns a context that carries the user's token, if there is a user and auth is enabled.
func (l *login) authenticate(ctx context.Context, conn grpc.ClientConnInterface) (context.Context, error) {
	if l.user == "" {
		return ctx, nil
	}
	request := &pb.AuthenticateRequest{Name: l.user, Password: l.password}
	if l.password == "" {
		request.Name, request.Password, _ = strings.Cut(l.user, ":")
	}
	response, err := pb.NewAuthClient(conn).Authenticate(ctx, request)
	if errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) {
		return ctx, nil
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, response.GetToken()), err
}
