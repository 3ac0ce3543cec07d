package embed_test

import (
	"context"
	"fmt"
	"log"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/holdfastdb/holdfast/deploy/embed"
)

func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "holdfast")
	check(err)
	defer os.RemoveAll(dir)

	server, err := embed.Start(ctx, embed.Config{DataDir: dir})
	check(err)
	defer server.Close()

	client, err := clientv3.New(clientv3.Config{Endpoints: server.Endpoints()})
	check(err)
	defer client.Close()

	_, err = client.Put(ctx, "greeting", "hello")
	check(err)
	got, err := client.Get(ctx, "greeting")
	check(err)
	fmt.Println(string(got.Kvs[0].Value))
	// Output: hello
}

// A lock can be lost at any time, because its lease can expire. Make each write conditional on
// still holding it.
func Example_lock() {
	ctx := context.Background()
	client, stop := startMember()
	defer stop()

	session, err := concurrency.NewSession(client, concurrency.WithTTL(60))
	check(err)
	mutex := concurrency.NewMutex(session, "/locks/report")
	check(mutex.Lock(ctx))
	write := func() bool {
		response, err := client.Txn(ctx).If(mutex.IsOwner()).Then(clientv3.OpPut("/report", "draft")).Commit()
		check(err)
		return response.Succeeded
	}
	fmt.Println("written with the lock:", write())

	rival, err := concurrency.NewSession(client)
	check(err)
	defer rival.Close()
	fmt.Println("second caller:", concurrency.NewMutex(rival, "/locks/report").TryLock(ctx))

	check(session.Close()) // revokes the lease, as an expiry would
	fmt.Println("written after losing it:", write())
	// Output:
	// written with the lock: true
	// second caller: mutex: Locked by another session
	// written after losing it: false
}

// A program that stores the last revision it has processed can resume there after a restart, and
// misses no change.
func Example_watchWithResume() {
	ctx := context.Background()
	client, stop := startMember()
	defer stop()

	// Start from a listing. List again if a watch reports rpctypes.ErrCompacted.
	listing, err := client.Get(ctx, "/jobs/", clientv3.WithPrefix())
	check(err)
	processed := listing.Header.Revision

	watch := func(events int) {
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
		defer cancel()
		for response := range client.Watch(ctx, "/jobs/", clientv3.WithPrefix(), clientv3.WithRev(processed+1)) {
			check(response.Err())
			for _, event := range response.Events {
				fmt.Println(event.Kv.ModRevision, event.Type, string(event.Kv.Key))
				processed = event.Kv.ModRevision
			}
			if events -= len(response.Events); events <= 0 {
				return
			}
		}
	}

	_, err = client.Put(ctx, "/jobs/a", "queued")
	check(err)
	watch(1)

	// Nothing is watching during these changes.
	_, err = client.Put(ctx, "/jobs/b", "queued")
	check(err)
	_, err = client.Delete(ctx, "/jobs/a")
	check(err)
	watch(2)
	// Output:
	// 2 PUT /jobs/a
	// 3 PUT /jobs/b
	// 4 DELETE /jobs/a
}

// startMember starts a member as the first example does, and returns a client of it.
func startMember(flags ...string) (_ *clientv3.Client, stop func()) {
	dir, err := os.MkdirTemp("", "holdfast")
	check(err)
	server, err := embed.Start(context.Background(), embed.Config{DataDir: dir, Flags: flags})
	check(err)
	client, err := clientv3.New(clientv3.Config{Endpoints: server.Endpoints()})
	check(err)
	return client, func() {
		check(client.Close())
		check(server.Close())
		check(os.RemoveAll(dir))
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
