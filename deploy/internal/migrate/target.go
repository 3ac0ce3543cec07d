package migrate

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/timing"
)

// partBytes is the target's limit for one part of a message.
const partBytes = 256 << 10

// errDisplaced means that the target refused a request because another command has claimed it since.
var errDisplaced = errors.New("another migrate command has taken over the target")

// target is a connection to the Holdfast cluster. The import replaces its users with the source's, so
// it falls back from the login of --to-user to that of --from-user.
type target struct {
	log     *slog.Logger
	logins  []*connect.Client
	current atomic.Int32
}

// Invoke implements grpc.ClientConnInterface.
func (t *target) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) (err error) {
	first := int(t.current.Load())
	for i := range t.logins {
		login := (first + i) % len(t.logins)
		err = t.logins[login].Invoke(ctx, method, request, response, options...)
		if status.Code(err) != codes.PermissionDenied && !errors.Is(err, rpctypes.ErrGRPCAuthFailed) && !errors.Is(err, rpctypes.ErrGRPCUserNotFound) {
			t.current.Store(int32(login))
			return err
		}
	}
	return fmt.Errorf("%w; the target needs a login with the root role, and its users are replaced by the source's once the copy has begun", plain(err))
}

// NewStream implements grpc.ClientConnInterface.
func (t *target) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return t.logins[t.current.Load()].NewStream(ctx, desc, method, options...)
}

// wait returns the length of a wait for the target.
func (t *target) wait(w timing.Wait) time.Duration { return t.logins[t.current.Load()].Wait(w) }

func (t *target) status(ctx context.Context) (*migrationv1.ImportResponse, error) {
	response, err := connect.Call(ctx, t.log, "read the target's state", migrationv1.NewMigrationClient(t).ImportStatus, &migrationv1.ImportStatusRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("it is not Holdfast, or its release has no live migration: check --to")
	}
	return response, err
}

// step sends one import request, and retries until its outcome is known or ctx ends.
func (t *target) step(ctx context.Context, request *migrationv1.ImportRequest) (*migrationv1.ImportResponse, error) {
	send := func(ctx context.Context, request *migrationv1.ImportRequest, _ ...grpc.CallOption) (*migrationv1.ImportResponse, error) {
		response, err := migrationv1.NewMigrationClient(t).Import(ctx, request)
		switch {
		case status.Code(err) == codes.Aborted:
			return nil, errDisplaced
		case errors.Is(err, rpctypes.ErrGRPCNoSpace):
			return nil, errors.New(`the target is out of space: raise its --quota-backend-bytes or free its disk, then run "etcdctl alarm disarm" on it`)
		case err != nil && !connect.Transient(err):
			return nil, plain(err)
		}
		return response, err
	}
	return connect.Call(ctx, t.log, "write to the target", send, request)
}

// claim is one command's exclusive right to change the target. A later claim invalidates it. It is not safe
// for concurrent use.
type claim struct {
	target *target
	// last is the target's state after the claim's latest step.
	last *migrationv1.ImportResponse
	own  *migrationv1.Claim
}

// take claims the target as the successor of the claim in seen. It returns errDisplaced if another command
// has claimed the target since seen was read.
func (t *target) take(ctx context.Context, seen *migrationv1.State, purpose migrationv1.Purpose, take *migrationv1.Take) (*claim, error) {
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	own := &migrationv1.Claim{
		Generation: seen.GetClaim().GetGeneration() + 1, Token: max(binary.BigEndian.Uint64(random[:]), 1), Purpose: purpose,
		SnapshotRevision: seen.GetClaim().GetSnapshotRevision(),
	}
	last, err := t.step(ctx, &migrationv1.ImportRequest{Claim: own, Step: &migrationv1.ImportRequest_Take{Take: take}})
	if err != nil {
		return nil, err
	}
	return &claim{target: t, last: last, own: own}, nil
}

// errFinished is returned by seize if the target is open.
var errFinished = errors.New("the cutover has finished")

// seize takes over an import that has begun, whichever command is running it.
func (t *target) seize(ctx context.Context, purpose migrationv1.Purpose, reopen bool) (*claim, error) {
	for {
		now, err := t.status(ctx)
		switch state := now.GetState(); {
		case err != nil:
			return nil, err
		case state == nil:
			return nil, errors.New("it has no record of a migration")
		case state.GetFinished() != nil && !reopen:
			return nil, errFinished
		default:
			c, err := t.take(ctx, state, purpose, &migrationv1.Take{SourceClusterId: state.GetSourceClusterId(), Reopen: reopen})
			if !errors.Is(err, errDisplaced) {
				return c, err
			}
		}
	}
}

// next sends a request with the claim's next sequence number. After an error the claim must not be used again.
func (c *claim) next(ctx context.Context, request *migrationv1.ImportRequest) error {
	request.Claim, request.Sequence = c.own, c.last.GetState().GetSequence()+1
	response, err := c.target.step(ctx, request)
	if err == nil {
		c.last = response
	}
	return err
}

// send applies changes on the target, in as many parts as they need.
func (c *claim) send(ctx context.Context, changes *migrationv1.Changes) error {
	data, err := changes.MarshalVT()
	for first := true; err == nil && (first || len(data) > 0); first = false {
		n := min(len(data), partBytes)
		part := &migrationv1.Part{Data: data[:n], First: first, Last: n == len(data)}
		data, err = data[n:], c.next(ctx, &migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Part{Part: part}})
	}
	return err
}
