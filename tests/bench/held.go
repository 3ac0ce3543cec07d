package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

const (
	heldQuota = 8 << 30
	// heldCopies is the room that the row needs, in databases: three members, a snapshot in transit and the logs.
	heldCopies = 4.5
	// heldPage is the number of keys in a page of an API server's initial list.
	heldPage = 10_000
)

// heldRow returns the row of `make bench-large`.
func heldRow() row {
	return row{
		name: "large-compressed", about: "-held-gb of objects from -recording, half of it history, in a quota of 8 GiB: replacing a member, " +
			"restarting it, a list and a compaction; runs only if -row names it",
		clients: largeWriters, connections: largeWriters, place: besideAMember, load: idle, steps: hold,
		threeOnly: true, onRequest: true, oursOnly: true, recorded: true,
		args: append(shortLogs(), "--quota-backend-bytes", strconv.Itoa(heldQuota)), ownArgs: []string{compressFlag},
	}
}

// heldRun is one run of heldRow.
type heldRun struct {
	largeRun

	batches []batch
	objects int // written so far
}

func hold(ctx context.Context, st *stage) error {
	free, err := freeBytes(st.databases[0])
	if err != nil {
		return err
	}
	if needed := heldCopies * min(st.heldGB*1e9, heldQuota); free < needed {
		return fmt.Errorf("the row needs %.0f GB of disk and %.0f GB are free: set -data or lower -held-gb", needed/1e9, free/1e9)
	}
	changes, err := readRecording(st.recording)
	if err != nil {
		return err
	}
	h := &heldRun{stage: st, keys: 1}
	if h.batches, err = batchesOf(changes); err != nil {
		return err
	}
	return h.run(ctx, h.fill, h.use)
}

// fill writes copies of the objects, and last the key that shows when a started member has the data.
func (h *heldRun) fill(ctx context.Context) error {
	group, writing := errgroup.WithContext(ctx)
	group.SetLimit(largeWriters)
	began, held := time.Now(), 0
	for n := 0; float64(held) < h.heldGB*1e9 && writing.Err() == nil; n++ {
		b := h.batches[n%len(h.batches)]
		held, h.objects = held+b.bytes, h.objects+len(b.keys)
		group.Go(func() error {
			for _, txn := range b.copied(n / len(h.batches)) {
				if err := await(writing, func() error { _, err := pb.NewKVClient(h.target.conn(n)).Txn(writing, txn); return err }); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return fmt.Errorf("after %.1f GB: %w", float64(held)/1e9, err)
	}
	h.large.HeldGB, h.large.FillS = float64(held)/1e9, time.Since(began).Seconds()
	_, err := pb.NewKVClient(h.target.conn(0)).Put(ctx, &pb.PutRequest{Key: keyAt(0)})
	return err
}

// use lists all objects and compacts their history.
func (h *heldRun) use(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*largeTimeout)
	defer cancel()
	member := h.nodes.but(h.away)[0]
	full, err := h.nodes.ask(ctx, member)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := h.list(ctx); err != nil {
		return fmt.Errorf("list: %w", err)
	}
	h.large.ListS, began = time.Since(began).Seconds(), time.Now()
	if _, err := pb.NewKVClient(h.admin(member)).Compact(ctx, &pb.CompactionRequest{Revision: full.GetHeader().GetRevision(), Physical: true}); err != nil {
		return fmt.Errorf("compact: %w", err)
	}
	h.large.CompactS = time.Since(began).Seconds()
	compacted, err := h.nodes.ask(ctx, member)
	h.large.DatabaseGB, h.large.CompactedGB = float64(full.GetDbSize())/1e9, float64(compacted.GetDbSizeInUse())/1e9
	return err
}

// list reads all keys in pages, at one revision.
func (h *heldRun) list(ctx context.Context) error {
	request := allKeys()
	request.Limit = heldPage
	for listed := 0; ; {
		page, err := pb.NewKVClient(h.target.conn(0)).Range(ctx, request)
		if err != nil {
			return err
		}
		if listed += len(page.GetKvs()); page.GetMore() {
			request.Key, request.Revision = append(page.GetKvs()[len(page.GetKvs())-1].GetKey(), 0), page.GetHeader().GetRevision()
		} else if listed != h.objects+h.keys {
			return fmt.Errorf("%d keys exist instead of %d", listed, h.objects+h.keys)
		} else {
			return nil
		}
	}
}
