package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	stormWriters = 20
	stormClients = 200 // each has its own connection
	// overloadPause is the delay before a call is repeated after a timeout or a refusal for overload.
	overloadPause = 100 * time.Millisecond
)

// login is one login attempt. It returns nil if the response is the expected one.
type login func(ctx context.Context, conn *grpc.ClientConn) error

// rightPassword logs in. A server may skip bcrypt for a password that it has already verified.
func rightPassword(ctx context.Context, conn *grpc.ClientConn) error {
	_, err := benchUser().Login(ctx, conn)
	return err
}

// wrongPassword tries a new password each time, so that every attempt costs a bcrypt comparison.
func wrongPassword(ctx context.Context, conn *grpc.ClientConn) error {
	user := benchUser()
	user.Password = fmt.Sprint(rand.Uint64())
	switch _, err := user.Login(ctx, conn); {
	case err == nil:
		return errors.New("a wrong password was accepted")
	case errors.Is(err, rpctypes.ErrGRPCAuthFailed):
		return nil
	default:
		return err
	}
}

// storm is a load of puts while stormClients other clients repeat the attempt as fast as they are
// served. It counts the attempts too, so that the results show if a system protects writes by
// starving logins.
func (attempt login) storm(ctx context.Context, t *target, clients int, m *meter) (err error) {
	storm, err := connect(ctx, t.endpoints, stormClients, t.nameless...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, storm.close()) }()
	group, ctx := errgroup.WithContext(ctx)
	for _, conn := range storm.conns {
		try := retryOverload(func(ctx context.Context) error { return attempt(ctx, conn) })
		group.Go(func() error {
			for {
				switch err := try(ctx); {
				case ctx.Err() != nil:
					return nil //nolint:nilerr // the end of the load is not an error
				case err != nil:
					return fmt.Errorf("log in: %w", err)
				}
				m.count(&m.logins)
			}
		})
	}
	m.start()
	group.Go(func() error {
		return closedLoop(func(conn *grpc.ClientConn, random *rand.Rand) call { return retryOverload(putAnyKey(conn, random)) })(ctx, t, clients, m)
	})
	return group.Wait()
}

// retryOverload repeats a call while the system is overloaded, for at most waitTimeout. The retries
// count towards the call's latency.
func retryOverload(do call) call {
	return func(ctx context.Context) error {
		for began := time.Now(); ; {
			err := do(ctx)
			overloaded := status.Code(err) == codes.Unavailable || status.Code(err) == codes.ResourceExhausted
			if !overloaded || time.Since(began) > waitTimeout || pause(ctx, overloadPause) != nil {
				return err
			}
		}
	}
}

// untilWritersFinish is like once, but keeps measuring until stormWriters further puts have finished.
// A put can take longer than -seconds, and would otherwise be missing from the latencies.
func untilWritersFinish(ctx context.Context, st *stage) error {
	if err := st.warmUp(ctx); err != nil {
		return err
	}
	return st.measureFor(ctx, stormWriters)
}
