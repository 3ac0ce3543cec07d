package workload

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
)

// User is a user that may read and write the keys from Key to End, through a role of the same name.
type User struct{ Name, Password, Key, End string }

// EnableAuth adds the user and root, which has no password, and enables authentication.
func EnableAuth(ctx context.Context, conn *grpc.ClientConn, u User) error {
	auth := pb.NewAuthClient(conn)
	for _, add := range []*pb.AuthUserAddRequest{
		{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}},
		{Name: u.Name, Password: u.Password},
	} {
		if _, err := auth.UserAdd(ctx, add); err != nil {
			return fmt.Errorf("add the user %s: %w", add.Name, err)
		}
		if _, err := auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: add.Name}); err != nil {
			return fmt.Errorf("add the role %s: %w", add.Name, err)
		}
		if _, err := auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: add.Name, Role: add.Name}); err != nil {
			return fmt.Errorf("grant the role %s: %w", add.Name, err)
		}
	}
	permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(u.Key), RangeEnd: []byte(u.End)}
	if _, err := auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: u.Name, Perm: permission}); err != nil {
		return fmt.Errorf("grant a permission to %s: %w", u.Name, err)
	}
	if _, err := auth.AuthEnable(ctx, &pb.AuthEnableRequest{}); err != nil {
		return fmt.Errorf("enable authentication: %w", err)
	}
	return nil
}

// Login authenticates with the user's password. It returns a dial option that sends the token with
// every call and never renews it.
func (u User) Login(ctx context.Context, conn *grpc.ClientConn) (grpc.DialOption, error) {
	response, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: u.Name, Password: u.Password})
	if err != nil {
		return nil, err
	}
	return grpc.WithPerRPCCredentials(tokenMetadata{rpctypes.TokenFieldNameGRPC: response.GetToken()}), nil
}

// tokenMetadata implements credentials.PerRPCCredentials.
type tokenMetadata map[string]string

func (m tokenMetadata) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return m, nil
}

func (tokenMetadata) RequireTransportSecurity() bool { return true }
