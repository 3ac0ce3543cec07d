package embed_test

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/nats-io/nats.go"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Any NATS client can subscribe to the change feed. NATS may lose or repeat a message, so the
// subscriber tracks its position and reads what it has missed with a watch.
func Example_changeFeed() {
	ctx := context.Background()
	natsAddress := freeAddress()
	client, stop := startMember("--bus-listen=" + natsAddress)
	defer stop()

	// The subject contains the cluster ID, which every response header reports.
	start, err := client.Get(ctx, "any")
	check(err)
	position := start.Header.Revision
	conn, err := nats.Connect(natsAddress, nats.Timeout(time.Minute))
	check(err)
	defer conn.Close()
	feed, err := conn.SubscribeSync(fmt.Sprintf("holdfast.%016x.changes", start.Header.ClusterId))
	check(err)

	_, err = client.Put(ctx, "color", "blue")
	check(err)
	last, err := client.Put(ctx, "size", "large")
	check(err)

	process := func(kv *mvccpb.KeyValue, deleted bool) {
		fmt.Printf("revision %d: %s=%s deleted=%t\n", kv.ModRevision, kv.Key, kv.Value, deleted)
	}
	for position < last.Header.Revision {
		received, err := feed.NextMsg(time.Minute)
		check(err)
		var message feedv1.Message
		check(proto.Unmarshal(received.Data, &message))

		if message.PreviousRevision > position || message.BodyLess || message.Parts > 0 {
			// Messages were lost, or the change is too large for one.
			position = catchUp(ctx, client, position, message.LastRevision, process)
			continue
		}
		for _, revision := range message.Revisions {
			if revision.Revision <= position {
				continue
			}
			for _, event := range revision.Events {
				var kv mvccpb.KeyValue
				check(proto.Unmarshal(event.Kv, &kv))
				process(&kv, event.Deleted)
			}
			position = revision.Revision
		}
	}
	// Output:
	// revision 2: color=blue deleted=false
	// revision 3: size=large deleted=false
}

// catchUp processes the changes after position, at least up to target, and returns the new position.
func catchUp(ctx context.Context, client *clientv3.Client, position, target int64, process func(*mvccpb.KeyValue, bool)) int64 {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if position >= target {
		return position
	}
	for response := range client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(position+1)) {
		check(response.Err())
		for _, event := range response.Events {
			process(event.Kv, event.Type == mvccpb.DELETE)
			position = event.Kv.ModRevision
		}
		if position >= target {
			break
		}
	}
	return position
}

func freeAddress() string {
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	return l.Addr().String()
}
