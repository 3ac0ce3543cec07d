package overload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// object is a JSON object.
type object map[string]any

// post sends a request to the JSON API, and returns the response without reading it.
func post(ctx context.Context, url string, request any) (*http.Response, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return http.DefaultClient.Do(r)
}

func postAndRead(ctx context.Context, url string, request any) ([]byte, error) {
	response, err := post(ctx, url, request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return body, err
}

func waits(t *testing.T, endpoint, queue string) float64 {
	t.Helper()
	return metric(t, endpoint, `holdfast_queue_wait_seconds_count{queue="`+queue+`"}`)
}

// Together the writes are several times the memory for requests, and the disk is slower than the network.
func TestABurstOfLargeWritesWaitsItsTurn(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		endpoint, value := c.Endpoints()[0], make([]byte, 1_000_000)
		world.Current().Machine("s1").SetSyncTime(20 * time.Millisecond)
		var group errgroup.Group
		for i := range 60 {
			client, key := c.ClientAt(t, endpoint), fmt.Sprint("burst/", i)
			group.Go(func() (err error) {
				if i%4 == 0 {
					_, err = postAndRead(t.Context(), endpoint+"/v3/kv/put", map[string][]byte{"key": []byte(key), "value": value})
				} else {
					_, err = client.Put(t.Context(), key, string(value))
				}
				return err
			})
		}
		require.NoError(t, group.Wait())
		require.Positive(t, waits(t, endpoint, "large_requests"))
		stored, err := c.ClientAt(t, endpoint).Get(t.Context(), "burst/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(t, err)
		require.EqualValues(t, 60, stored.Count)
		require.Zero(t, metric(t, endpoint, usedRatio("large_requests")))
	})
}

// Neither kind of request states the size that it has in memory.
func TestABurstOfWritesOfUnknownSizeWaitsItsTurn(t *testing.T) {
	for name, put := range map[string]func(context.Context, *clientv3.Client, *pb.PutRequest) error{
		"compressed": func(ctx context.Context, client *clientv3.Client, request *pb.PutRequest) error {
			_, err := pb.NewKVClient(client.ActiveConnection()).Put(ctx, request, grpc.UseCompressor(gzip.Name))
			return err
		},
		"chunked": func(ctx context.Context, client *clientv3.Client, request *pb.PutRequest) error {
			body := io.MultiReader(strings.NewReader(protojson.Format(request))) // hides the length
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, client.Endpoints()[0]+"/v3/kv/put", body)
			if err != nil {
				return err
			}
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			return response.Body.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Parallel(t, func(t *testing.T) {
				c := framework.Standalone(t, framework.Options{})
				endpoint := c.Endpoints()[0]
				client := c.ClientAt(t, endpoint)
				world.Current().Machine("s1").SetSyncTime(20 * time.Millisecond)
				const puts = 20
				burst := func(valueBytes int) {
					var group errgroup.Group
					for i := range puts {
						request := &pb.PutRequest{Key: fmt.Append(nil, "burst/", i), Value: make([]byte, valueBytes)}
						group.Go(func() error { return put(t.Context(), client, request) })
					}
					require.NoError(t, group.Wait())
					stored, err := client.Get(t.Context(), "burst/", clientv3.WithPrefix())
					require.NoError(t, err)
					require.Len(t, stored.Kvs, puts)
					for _, kv := range stored.Kvs {
						require.Len(t, kv.Value, valueBytes)
					}
				}
				burst(1000)
				require.Zero(t, waits(t, endpoint, "large_requests"), "small requests do not wait")
				burst(1_000_000)
				require.Positive(t, waits(t, endpoint, "large_requests"))
				require.Zero(t, metric(t, endpoint, usedRatio("large_requests")))
			})
		})
	}
}

func TestAnUnreadResponseToAWriteIsHeld(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const keys, valueBytes = 5, 1_000_000
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client := c.ClientAt(t, endpoint)
		for key := range keys {
			_, err := client.Put(t.Context(), fmt.Sprint("k", key), string(make([]byte, valueBytes)))
			require.NoError(t, err)
		}
		stream, err := dialSmallWindow(t, endpoint).NewStream(t.Context(), &grpc.StreamDesc{}, pb.KV_DeleteRange_FullMethodName)
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(&pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true}))
		require.Eventually(t, func() bool { return held(t, endpoint, "overdue_responses") > keys*valueBytes }, timeout, 10*time.Millisecond)
		var response pb.DeleteRangeResponse
		require.NoError(t, stream.RecvMsg(&response))
		require.Len(t, response.GetPrevKvs(), keys)
		require.Eventually(t, func() bool { return held(t, endpoint, "overdue_responses") == 0 }, timeout, 10*time.Millisecond)
	})
}

func TestJSONListsTakeTurns(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		endpoint := c.Endpoints()[0]
		client, url := c.ClientAt(t, endpoint), endpoint+"/v3/kv/range"
		fill(t.Context(), t, client)
		all := map[string][]byte{"key": []byte("list/"), "range_end": []byte("list0")}
		unread, err := post(t.Context(), url, all)
		require.NoError(t, err)
		defer unread.Body.Close()
		require.Positive(t, held(t, endpoint, "large_responses"))

		body, err := postAndRead(t.Context(), url, all)
		require.NoError(t, err, "a client that has stopped reading loses its turn")
		var got pb.RangeResponse
		require.NoError(t, protojson.Unmarshal(body, &got))
		require.NoError(t, checkList(&got))
		require.Positive(t, waits(t, endpoint, "large_responses"))

		sixLists := object{"success": slices.Repeat([]object{{"request_range": all}}, 6)}
		_, err = postAndRead(t.Context(), endpoint+"/v3/kv/txn", sixLists)
		require.ErrorContains(t, err, "does not fit into the server's memory limit")
		require.NoError(t, unread.Body.Close())
		requireNoResponseIsHeld(t, endpoint)
	})
}

// The first client does not read its response, and the response of the second waits for that memory.
func TestJSONResponsesHoldUpNoLargeWrite(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Standalone(t, framework.Options{})
		endpoint, value := c.Endpoints()[0], make([]byte, 1_400_000)
		client, url := c.ClientAt(t, endpoint), endpoint+"/v3/kv/txn"
		fill(t.Context(), t, client)
		putAndList := func(key string) object {
			return object{"success": []object{
				{"request_put": object{"key": []byte(key), "value": value}},
				{"request_range": object{"key": []byte("list/"), "range_end": []byte("list0")}},
			}}
		}
		unread, err := post(t.Context(), url, putAndList("first"))
		require.NoError(t, err)
		defer unread.Body.Close()
		require.Equal(t, http.StatusOK, unread.StatusCode)
		require.Zero(t, metric(t, endpoint, usedRatio("large_requests")))

		var second errgroup.Group
		second.Go(func() error {
			_, err := postAndRead(t.Context(), url, putAndList("second"))
			return err
		})
		require.NotEmpty(t, (<-client.Watch(t.Context(), "second", clientv3.WithRev(1))).Events)
		_, err = client.Put(t.Context(), "third", string(value))
		require.NoError(t, err)
		require.Zero(t, metric(t, endpoint, usedRatio("large_requests")))
		require.NoError(t, unread.Body.Close())
		require.NoError(t, second.Wait())
	})
}
