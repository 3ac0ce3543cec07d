package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// floodCommand runs this program as a client that lists all large objects in a loop, and prints a
// line after each list: `bench flood HOST:PORT`.
const floodCommand = "flood"

// flood implements floodCommand. It runs at idle priority, so that it does not delay the measured load on the same CPU.
func flood(ctx context.Context, args []string, stdout io.Writer) error {
	if len(args) != 1 {
		return errors.New("flood requires an endpoint")
	}
	if err := lowestPriority(); err != nil {
		return err
	}
	t, err := connect(ctx, args, 1)
	if err != nil {
		return err
	}
	for {
		if err := listAll(ctx, pb.NewKVClient(t.conn(0)), pods); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(stdout); err != nil { // the benchmark has exited
			return err
		}
	}
}

// listAll reads all objects of a resource in one response. It does not decode them, which would take longer
// than any server needs to send them.
func listAll(ctx context.Context, kv pb.KVClient, r resource) error {
	response := &sizeOnly{CodecV2: encoding.GetCodecV2(grpcproto.Name)}
	_, err := kv.Range(ctx, under(r.prefix), grpc.ForceCodecV2(response))
	if err == nil && response.bytes < r.count*r.bytes {
		err = fmt.Errorf("a list of %d objects has only %d bytes", r.count, response.bytes)
	}
	return err
}

// sizeOnly is a codec that records the size of a response instead of decoding it.
type sizeOnly struct {
	encoding.CodecV2
	bytes int
}

// Unmarshal implements encoding.CodecV2.
func (c *sizeOnly) Unmarshal(data mem.BufferSlice, _ any) error {
	c.bytes = data.Len()
	return nil
}

// besideFlood returns a load that runs l beside the given number of flood processes.
func besideFlood(l load, processes int) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return l(ctx, t, clients, m) })
		for i := range processes {
			group.Go(func() error {
				select {
				case <-m.started:
					return runFlood(ctx, t.endpoints[i%len(t.endpoints)], m)
				case <-ctx.Done():
					return nil
				}
			})
		}
		return group.Wait()
	}
}

// runFlood runs one flood process until ctx is done, and counts its lists.
func runFlood(ctx context.Context, endpoint string, m *meter) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	process := exec.CommandContext(ctx, self, floodCommand, endpoint)
	process.Stderr = os.Stderr
	lines, err := process.StdoutPipe()
	if err == nil {
		err = process.Start()
	}
	if err != nil {
		return err
	}
	for scanner := bufio.NewScanner(lines); scanner.Scan(); {
		m.count(&m.lists)
	}
	if err := process.Wait(); ctx.Err() == nil {
		return fmt.Errorf("a flood process has ended: %w", err)
	}
	return nil
}
