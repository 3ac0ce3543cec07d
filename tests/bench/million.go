package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// Parameters of the rows with large data sets.
const (
	million    = 1_000_000
	txnPuts    = 100 // puts per transaction; the limit is 128
	rangeLimit = keys
	listedKeys = million / 2
	pageKeys   = 500 // the default of Kubernetes' clients
)

// fillMany writes the given number of 256-byte values in transactions, spread across over keys.
func fillMany(revisions, over int) func(ctx context.Context, t *target) error {
	return func(ctx context.Context, t *target) error {
		group, ctx := errgroup.WithContext(ctx)
		for client := range loadClients {
			group.Go(func() error {
				kv, v := pb.NewKVClient(t.conn(client)), value(rand.New(rand.NewPCG(2, uint64(client))), valueBytes)
				for n := client * txnPuts; n < revisions; n += loadClients * txnPuts {
					if _, err := kv.Txn(ctx, putsOf(n, min(n+txnPuts, revisions), over, v)); err != nil {
						return err
					}
				}
				return nil
			})
		}
		return group.Wait()
	}
}

// putsOf returns a transaction that puts value under the keys numbered from up to to, modulo over.
func putsOf(from, to, over int, value []byte) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for i := from; i < to; i++ {
		put := &pb.PutRequest{Key: keyAt(i % over), Value: value}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	return txn
}

// fillOneByOne writes a million 256-byte values to the small key set, each in its own main
// revision.
func fillOneByOne(ctx context.Context, t *target) error {
	const clients = 1000
	group, ctx := errgroup.WithContext(ctx)
	for client := range clients {
		group.Go(func() error {
			put := t.retrying(putAnyKey)(t.conn(client), rand.New(rand.NewPCG(2, uint64(client))))
			for range million / clients {
				if err := put(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// rangeMany reads all keys of the small set at once.
func rangeMany(conn *grpc.ClientConn, _ *rand.Rand) call {
	kv, all := pb.NewKVClient(conn), []byte{0}
	return func(ctx context.Context) error {
		resp, err := kv.Range(ctx, &pb.RangeRequest{Key: all, RangeEnd: all, Limit: rangeLimit})
		if err == nil && len(resp.Kvs) != keys {
			err = fmt.Errorf("%d keys of %d", len(resp.Kvs), keys)
		}
		return err
	}
}

// streamMillion reads all keys of the large set as one stream.
func streamMillion(conn *grpc.ClientConn, _ *rand.Rand) call {
	kv, all := pb.NewKVClient(conn), []byte{0}
	return func(ctx context.Context) error {
		stream, err := kv.RangeStream(ctx, &pb.RangeRequest{Key: all, RangeEnd: all})
		if err != nil {
			return err
		}
		for got, count := 0, int64(0); ; {
			page, err := stream.Recv()
			switch {
			case errors.Is(err, io.EOF) && got == million && count == million:
				return nil
			case errors.Is(err, io.EOF):
				return fmt.Errorf("%d keys, and %d are said to be there, of %d", got, count, million)
			case err != nil:
				return err
			}
			got += len(page.GetRangeResponse().GetKvs())
			count += page.GetRangeResponse().GetCount()
		}
	}
}

// listInPages reads listedKeys keys in pages, all at the revision of the first, as Kubernetes does.
func listInPages(conn *grpc.ClientConn, _ *rand.Rand) call {
	kv := pb.NewKVClient(conn)
	return func(ctx context.Context) error {
		request := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: pageKeys}
		for left := int64(listedKeys); left > 0; left -= pageKeys {
			page, err := kv.Range(ctx, request)
			if err != nil {
				return err
			}
			if len(page.Kvs) != pageKeys || page.Count != left {
				return fmt.Errorf("a page has %d keys and a count of %d, with %d left", len(page.Kvs), page.Count, left)
			}
			request.Key = fmt.Appendf(nil, "%s\x00", page.Kvs[pageKeys-1].Key)
			request.Revision = cmp.Or(request.Revision, page.Header.GetRevision())
		}
		return nil
	}
}

// countListed counts listedKeys keys.
func countListed(conn *grpc.ClientConn, _ *rand.Rand) call {
	kv, all := pb.NewKVClient(conn), []byte{0}
	return func(ctx context.Context) error {
		resp, err := kv.Range(ctx, &pb.RangeRequest{Key: all, RangeEnd: all, CountOnly: true})
		if err == nil && resp.Count != listedKeys {
			err = fmt.Errorf("a count of %d keys instead of %d", resp.Count, listedKeys)
		}
		return err
	}
}

// retrying wraps an operation to retry on "too many requests", which etcd returns while it
// defragments, and on timeouts if t.pauses is set. The operation's latency includes the retries.
func (t *target) retrying(operation func(*grpc.ClientConn, *rand.Rand) call) func(*grpc.ClientConn, *rand.Rand) call {
	const every = 5 * time.Millisecond
	return func(conn *grpc.ClientConn, random *rand.Rand) call {
		once := operation(conn, random)
		return func(ctx context.Context) error {
			for {
				err := once(ctx)
				if cause := rpctypes.Error(err); !errors.Is(cause, rpctypes.ErrTooManyRequests) && (!t.pauses || !errors.Is(cause, rpctypes.ErrTimeout)) {
					return err
				}
				if err := pause(ctx, every); err != nil {
					return err
				}
			}
		}
	}
}

// millionRows returns the rows with large data sets.
func millionRows() []row {
	rows := []row{
		{
			name: "range-10000", about: "linearizable reads of 10,000 keys of 256 bytes at once, 4 clients", clients: 4, connections: 4,
			prepare: fill, load: closedLoop(rangeMany), freshPeak: true,
		},
		{
			name: "rangestream-million", about: "a million keys of 256 bytes as one stream, one client; rss is the peak during the read",
			clients: 1, connections: 1, prepare: fillMany(million, million), load: closedLoop(streamMillion), steps: whole, freshPeak: true,
		},
		{
			name: "list-pages", about: "500,000 keys of 256 bytes in pages of 500, one client; an operation is a list",
			clients: 1, connections: 1, prepare: fillMany(listedKeys, listedKeys), load: closedLoop(listInPages),
			steps: whole,
		},
		{
			name: "list-count", about: "counts of 500,000 keys, one client",
			clients: 1, connections: 1, prepare: fillMany(listedKeys, listedKeys), load: closedLoop(countListed),
		},
		{
			name: "memory-million", clients: 1, connections: loadClients, prepare: fillMany(million, million), load: idle, steps: restart,
			about: "a million keys of 256 bytes; loaded_mb is the memory of all processes, start_ms the time from restarting a killed node " +
				"to its first response, and started_mb that node's peak memory during startup",
		},
	}
	puts := func(ctx context.Context, t *target, clients int, m *meter) error {
		return closedLoop(t.retrying(putAnyKey))(ctx, t, clients, m)
	}
	for _, r := range []struct {
		name, about string
		prepare     func(context.Context, *target) error
		steps       steps
	}{
		{"put-compact-million", "while a million revisions are compacted", fillMany(million, keys), besideQuiet(compactAll)},
		{"put-defragment-million", "while each node is defragmented once", fillMany(million, keys), besideQuiet(defragmentAll)},
		{"put-snapshot-million", "while each endpoint streams a snapshot once", fillMany(million, keys), besideQuiet(saveAll)},
		{
			"put-watch-past-million", "while 100 watches, each on its own key, read a million revisions of history",
			fillOneByOne, besideQuietOften(watchThePast),
		},
	} {
		rows = append(rows, row{
			name: r.name, clients: 20, connections: 20, prepare: r.prepare, load: puts, steps: r.steps,
			about: "puts of 256 bytes, 20 clients, " + r.about + "; quiet_p99_ms is the baseline p99, and x_quiet the factor by which it grew",
		})
	}
	return rows
}
