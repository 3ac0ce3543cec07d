package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	cutoverKeys    = 100_000
	cutoverRate    = 1000 // puts per second
	cutoverClients = 20
	// cutoverRetry is a client's pause after the target has refused a put.
	cutoverRetry = 5 * time.Millisecond
)

// cutoverRow measures a live migration. The row's system is the target.
func cutoverRow() row {
	return row{
		name: "cutover", clients: 1, connections: 1, load: idle, steps: cutover, oursOnly: true,
		about: "a live migration of 100,000 keys from as many etcd members, under 1,000 puts a second from clients that move " +
			"to the target when etcd refuses; gap_ms is the longest time between two acknowledged writes",
	}
}

// cutover starts etcd, fills it and migrates it. The measured interval includes the whole cutover command.
func cutover(ctx context.Context, st *stage) (err error) {
	sys, err := start(ctx, st.settings, row{nodes: len(st.nodes.names)}, etcd, io.Discard)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sys.stop(ctx)) }()
	source, err := connect(ctx, sys.endpoints, cutoverClients)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.close()) }()
	if err := fillMany(cutoverKeys, cutoverKeys)(ctx, source); err != nil {
		return err
	}
	migrate := func(ctx context.Context, args ...string) error {
		args = append([]string{"migrate"}, append(args, "--from", strings.Join(source.endpoints, ","), "--to", strings.Join(st.target.endpoints, ","))...)
		output, err := exec.CommandContext(ctx, filepath.Join(st.bin, "holdfast"), args...).CombinedOutput()
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("migrate %s: %w: %s", args[1], err, output)
		}
		return nil
	}
	group, running := errgroup.WithContext(ctx)
	running, stop := context.WithCancel(running)
	defer stop()
	group.Go(func() error { return migrate(running, "run") })
	group.Go(func() error {
		return steadyLoop(cutoverRate, st.movingPut(running))(running, source, cutoverClients, st.meter)
	})
	group.Go(func() error {
		defer stop()
		return st.measureCutover(running, func() error { return migrate(running, "cutover", "--yes") })
	})
	return group.Wait()
}

func (st *stage) measureCutover(ctx context.Context, command func() error) error {
	copied := func() error {
		all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Serializable: true}
		response, err := pb.NewKVClient(st.target.conn(0)).Range(ctx, all)
		if err == nil && response.GetCount() < cutoverKeys {
			err = fmt.Errorf("the target has %d of %d keys", response.GetCount(), cutoverKeys)
		}
		return err
	}
	for _, step := range []func() error{
		func() error { return await(ctx, copied) },
		func() error { return st.warmUp(ctx) },
		func() error { st.meter.gaps.take(); return st.open() },
		command,
		func() error { return st.writing(ctx) },
		func() error { return pause(ctx, afterwards) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	st.gaps = append(st.gaps, st.meter.gaps.take())
	return st.shut()
}

// movingPut returns puts that go to etcd until it is fenced. From then on they go to the target, and are
// retried until it opens or running ends.
func (st *stage) movingPut(running context.Context) func(*grpc.ClientConn, *rand.Rand) call {
	var order sync.Mutex // gaps needs the acknowledgements in order
	return func(conn *grpc.ClientConn, random *rand.Rand) call {
		v := value(random, valueBytes)
		return func(ctx context.Context) error {
			for running.Err() == nil {
				began := time.Now()
				switch _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: keyAt(random.IntN(cutoverKeys)), Value: v}); {
				case err == nil:
					order.Lock()
					defer order.Unlock()
					st.meter.gaps.acknowledged(began, time.Now())
					return nil
				case errors.Is(err, rpctypes.ErrGRPCCorrupt):
					conn = st.target.conn(0)
				case status.Code(err) == codes.FailedPrecondition:
					time.Sleep(cutoverRetry)
				default:
					return err
				}
			}
			return nil
		}
	}
}
