package lone

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// OthersPerSecond is the rate of the puts that Others makes.
const OthersPerSecond = 200

// Others stands for other clients. It makes puts at random times through each of the clients in turn, and does
// not wait for their responses. It returns nil when ctx ends, or the error of a put.
func Others(ctx context.Context, clients ...pb.KVClient) error {
	puts, running := errgroup.WithContext(ctx)
	rng, due := rand.New(rand.NewPCG(1, 1)), time.Now()
	for i := 0; clock.Pause(running, time.Until(due)) == nil && running.Err() == nil; i++ {
		due = due.Add(time.Duration(rng.ExpFloat64() * float64(time.Second) / OthersPerSecond))
		request := &pb.PutRequest{Key: fmt.Append(nil, "bench/others/", i%100), Value: []byte("value")}
		puts.Go(func() error { return errorOf(clients[i%len(clients)].Put(running, request)) })
	}
	if err := puts.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}
