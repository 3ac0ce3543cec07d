package observe

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// The lease-services are not woken by puts: while keys are written, the bus brings them a heartbeat now and then, and nothing for each put.
func TestLeaseServicesSleepDuringPuts(t *testing.T) {
	c := framework.Split(t, framework.Options{})
	client := c.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	_, err := client.Grant(ctx, 600)
	require.NoError(t, err)
	watch := client.Watch(ctx, "watched", clientv3.WithCreatedNotify()) // while nobody watches, changes are gathered
	<-watch
	for {
		before, began := delivered(ctx, t, c), time.Now()
		require.NoError(t, manyPuts(ctx, client))
		after, took := delivered(ctx, t, c), time.Since(began)
		// One heartbeat at least each 100 ms, at most each 50; the change of a leader brings some more.
		most := int64(took/(50*time.Millisecond)) + 20
		if after["hub1"]-before["hub1"] <= most {
			continue // inconclusive: even the hub, which receives every put, stayed within the limit
		}
		for _, name := range []string{"lease1", "lease2"} {
			require.Positive(t, before[name], "it is subscribed")
			require.LessOrEqual(t, after[name]-before[name], most, "%s in %v", name, took)
		}
		return
	}
}

// manyPuts makes 2000 puts, ten at a time.
func manyPuts(ctx context.Context, client *clientv3.Client) error {
	var writers errgroup.Group
	for range 10 {
		writers.Go(func() error {
			for range 200 {
				if _, err := client.Put(ctx, "k", "v"); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return writers.Wait()
}

// delivered is how many messages the bus has given to each process.
func delivered(ctx context.Context, t *testing.T, c *framework.Cluster) map[string]int64 {
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/connz", c.Ports["nats"].Metrics), nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer func() { require.NoError(t, response.Body.Close()) }()
	var listed struct {
		Connections []struct {
			Name    string `json:"name"`
			OutMsgs int64  `json:"out_msgs"`
		} `json:"connections"`
	}
	require.NoError(t, json.NewDecoder(response.Body).Decode(&listed))
	messages := map[string]int64{}
	for _, connection := range listed.Connections {
		messages[connection.Name] += connection.OutMsgs
	}
	return messages
}
