package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/deploy/embed/embedtest"
)

func TestEnable(t *testing.T) {
	longest := strings.Repeat("p", 72)
	withPassword := &pb.AuthUserAddRequest{Name: root, Password: "old"}
	withoutPassword := &pb.AuthUserAddRequest{Name: root, Options: &authpb.UserAddOptions{NoPassword: true}}
	for name, c := range map[string]struct {
		existing *pb.AuthUserAddRequest
		password string
		refusal  string // part of the error, if any
		login    string // root's password afterwards, if any
	}{
		"new":                         {nil, longest, "", longest},
		"new without password":        {nil, "", "", ""},
		"another password":            {withPassword, "new", "", "new"},
		"the password stays":          {withPassword, "", "", "old"},
		"still without password":      {withoutPassword, "", "", ""},
		"too long":                    {withPassword, longest + "p", "73 bytes", "old"},
		"too long in bytes":           {withPassword, strings.Repeat("é", 37), "74 bytes", "old"},
		"not UTF-8":                   {withPassword, "\xff", "not valid UTF-8", "old"},
		"root cannot have a password": {withoutPassword, "new", "--no-password", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, client := t.Context(), embedtest.Client(t, "--bcrypt-cost=4")
			auth := pb.NewAuthClient(client.ActiveConnection())
			succeeds := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
			if c.existing != nil {
				succeeds(auth.UserAdd(ctx, c.existing))
				succeeds(client.RoleAdd(ctx, "other"))
				succeeds(client.UserGrantRole(ctx, root, "other"))
			}

			err := enable(ctx, auth, c.password)
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal)
				user, err := client.UserGet(ctx, root) // fails if auth is enabled
				require.NoError(t, err)
				require.Equal(t, []string{"other"}, user.Roles)
				require.NoError(t, enable(ctx, auth, ""))
			} else {
				require.NoError(t, err)
			}
			require.NoError(t, enable(ctx, auth, "ignored once auth is enabled"))
			_, err = client.UserList(ctx)
			require.ErrorContains(t, err, "user name is empty")
			if c.login == "" {
				return
			}
			login, err := client.Authenticate(ctx, root, c.login)
			require.NoError(t, err)
			user, err := auth.UserGet(metadata.AppendToOutgoingContext(ctx, "token", login.Token), &pb.AuthUserGetRequest{Name: root})
			require.NoError(t, err)
			require.Equal(t, c.existing != nil, slices.Contains(user.GetRoles(), "other"), "root keeps its roles")
		})
	}
}
