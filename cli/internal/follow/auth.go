package follow

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Row is a key and a value in a database bucket.
type Row struct{ Key, Value []byte }

// Auth holds the rows of etcd's three auth buckets, each sorted by key. It is immutable.
type Auth struct {
	// Settings is the bucket "auth". Users and Roles map names to encoded authpb.User and authpb.Role.
	Settings, Users, Roles []Row
}

func (a *Auth) setting(key string) []byte {
	for _, row := range a.Settings {
		if string(row.Key) == key {
			return row.Value
		}
	}
	return nil
}

// Enabled reports whether auth is enabled.
func (a *Auth) Enabled() bool { return string(a.setting(schema.AuthEnabled)) == "\x01" }

// Revision returns the auth revision, which starts at 1.
func (a *Auth) Revision() uint64 {
	if value := a.setting(schema.AuthRevision); len(value) == 8 {
		return max(binary.BigEndian.Uint64(value), 1)
	}
	return 1
}

// Equal reports whether both have the same rows. Either may be nil.
func (a *Auth) Equal(b *Auth) bool {
	if a == nil || b == nil {
		return a == b
	}
	return sameRows(a.Settings, b.Settings) && sameRows(a.Users, b.Users) && sameRows(a.Roles, b.Roles)
}

// pollAuth delivers the source's auth state if it has changed. A source without an auth revision (etcd 3.4)
// may not reveal a changed password, so with thorough set pollAuth downloads a snapshot from it even if it
// sees no change.
func (f *Follower) pollAuth(ctx context.Context, thorough bool) error {
	f.authPoll.Lock()
	defer f.authPoll.Unlock()
	known := f.auth()
	current, err := f.source.authIsCurrent(ctx, known)
	suspect := false
	if status.Code(err) == codes.Unimplemented {
		current, err = f.oldAuth.isCurrent(ctx, f.source, known)
		suspect = len(known.Users) > 0 && (thorough || f.oldAuth.blindFor(f.options.PasswordInterval))
	}
	if err != nil || current && !suspect {
		return err
	}
	f.authBehind.Store(!current)
	if err := f.downloadAuth(ctx, known); err != nil {
		return err
	}
	f.authBehind.Store(false)
	f.oldAuth.confirmed = time.Now()
	return nil
}

// AuthBehind reports whether the source may have an auth change that a progress record does not cover, because a
// snapshot must be downloaded for it.
func (f *Follower) AuthBehind() bool { return f.authBehind.Load() || f.auth() == nil }

// downloadAuth delivers the auth state of a new snapshot, if that is newer than known.
func (f *Follower) downloadAuth(ctx context.Context, known *Auth) error {
	// A snapshot is not linearizable. A read first brings the member up to date.
	if _, err := f.head(ctx); err != nil {
		return err
	}
	snapshot, err := f.source.Download(ctx, nil)
	if err != nil {
		return err
	}
	if err := snapshot.File.Close(); err != nil {
		return err
	}
	if err := f.checkCluster(snapshot.ClusterID); err != nil {
		return err
	}
	if known.Equal(snapshot.Auth) || known != nil && snapshot.Auth.Revision() < known.Revision() {
		return nil
	}
	return f.submit(ctx, snapshot.Revision, func() error { return f.emit(Record{Kind: KindAuth, Auth: snapshot.Auth}) })
}

// authIsCurrent reports whether the source still appears to have the users, roles and auth setting in known.
// etcd 3.4 answers Unimplemented.
func (s *Source) authIsCurrent(ctx context.Context, known *Auth) (bool, error) {
	if known == nil {
		return false, nil
	}
	now, err := connect.Call(ctx, s.Logger, "read the auth status", pb.NewAuthClient(s.Client).AuthStatus, &pb.AuthStatusRequest{})
	return now.GetEnabled() == known.Enabled() && max(now.GetAuthRevision(), 1) == known.Revision(), err
}

// LatestAuth returns the current auth state of a source with the given generation, or delivered if that is as new.
func (s *Source) LatestAuth(ctx context.Context, generation *uint64, delivered *Auth) (*Auth, error) {
	now, err := s.identify(ctx)
	if err != nil || now.GetAuthVersion() <= delivered.version() {
		return delivered, err
	}
	request := &changelogv1.ChangesRequest{Revision: math.MaxInt64, State: true}
	now, err = connect.Call(ctx, s.Logger, "read the users", changelogv1.NewChangelogClient(s.Client).Changes, request)
	if err != nil {
		return nil, err
	}
	_, err = SameGeneration(generation, now.Lineage)
	return authOf(now.GetState().GetAuth()), err
}

// sameAuth reports whether the source lists the users, roles and permissions in known.
func (s *Source) sameAuth(ctx context.Context, known *Auth) (bool, error) {
	same, err := s.sameUsers(ctx, known.Users)
	if same {
		same, err = s.sameRoles(ctx, known.Roles)
	}
	if status.Code(err) == codes.FailedPrecondition { // deleted since it was listed
		return false, nil
	}
	return same, err
}

func sameNames(names []string, rows []Row) bool {
	return slices.EqualFunc(slices.Sorted(slices.Values(names)), rows, func(name string, row Row) bool { return name == string(row.Key) })
}

func (s *Source) sameUsers(ctx context.Context, rows []Row) (bool, error) {
	client := pb.NewAuthClient(s.Client)
	list, err := connect.Call(ctx, s.Logger, "list the users", client.UserList, &pb.AuthUserListRequest{})
	if err != nil || !sameNames(list.GetUsers(), rows) {
		return false, err
	}
	for _, row := range rows {
		var known authpb.User
		if err := proto.Unmarshal(row.Value, &known); err != nil {
			return false, fmt.Errorf("user %q: %w", row.Key, err)
		}
		now, err := connect.Call(ctx, s.Logger, "read a user", client.UserGet, &pb.AuthUserGetRequest{Name: string(row.Key)})
		if err != nil || !slices.Equal(now.GetRoles(), known.GetRoles()) {
			return false, err
		}
	}
	return true, nil
}

func (s *Source) sameRoles(ctx context.Context, rows []Row) (bool, error) {
	client := pb.NewAuthClient(s.Client)
	list, err := connect.Call(ctx, s.Logger, "list the roles", client.RoleList, &pb.AuthRoleListRequest{})
	if err != nil || !sameNames(list.GetRoles(), rows) {
		return false, err
	}
	for _, row := range rows {
		if string(row.Key) == "root" { // RoleGet may report a permission that is not stored
			continue
		}
		var known authpb.Role
		if err := proto.Unmarshal(row.Value, &known); err != nil {
			return false, fmt.Errorf("role %q: %w", row.Key, err)
		}
		now, err := connect.Call(ctx, s.Logger, "read a role", client.RoleGet, &pb.AuthRoleGetRequest{Role: string(row.Key)})
		if err != nil || !slices.EqualFunc(now.GetPerm(), known.GetKeyPermission(), func(a, b *authpb.Permission) bool { return proto.Equal(a, b) }) {
			return false, err
		}
	}
	return true, nil
}
