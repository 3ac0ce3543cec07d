package trace

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestTheLimitThinsOnlyTheCallsOfBusyClients(t *testing.T) {
	const calls = 400 // in 2 s
	for name, c := range map[string]struct {
		flags       []string
		least, most int
	}{
		"auto":             {[]string{"--otlp-sample-limit=auto"}, 100, 150},
		"auto and a ratio": {[]string{"--otlp-sample-limit=auto", "--otlp-sample-ratio=1"}, calls, calls},
		"both":             {[]string{"--otlp-sample-limit=10", "--otlp-sample-ratio=1"}, 20, 30},
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := newRig(t, true, c.flags)
			for i := range calls {
				time.Sleep(5 * time.Millisecond)
				r.get(t, key, clientv3.WithSerializable())
				if i%100 == 99 {
					_, err := r.ClientAt(t, r.ClientURL(r.proxy)).Put(t.Context(), "quiet", "v")
					require.NoError(t, err)
					_, err = r.client.Get(traced(t.Context(), fmt.Sprintf("%032d", i), "01"), "sampled")
					require.NoError(t, err)
				}
			}
			spans := r.collector.all()
			busy := len(having(spans, "holdfast.key", key))
			require.True(t, c.least <= busy && busy <= c.most, "%d traces", busy)
			require.Len(t, named(having(spans, "holdfast.key", "quiet"), "etcdserverpb.KV/Put"), 4)
			require.Len(t, having(spans, "holdfast.key", "sampled"), 4)
		})
	}
}

func TestOneSearchListsTheFailedCalls(t *testing.T) {
	for _, ratio := range []string{rarely, "--otlp-sample-ratio=1"} {
		sim.Run(t, ratio, func(t *testing.T) {
			r := newRig(t, true, []string{ratio})
			_, err := r.client.Put(t.Context(), "rejected", "v", clientv3.WithLease(1))
			require.Error(t, err)
			for _, name := range r.followers {
				r.Kill(t, name, syscall.SIGKILL)
			}
			// A client's own timer ends the call just before the deadline that the server has been sent.
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			time.AfterFunc(990*time.Millisecond, cancel)
			_, err = r.client.Put(ctx, "timeout", "v")
			require.Error(t, err)
			_, err = r.client.Put(bounded(t), "no quorum", "v")
			require.Error(t, err)

			kept := func(reason string) (keys []string) {
				for _, s := range having(r.collector.all(), "holdfast.kept", reason) {
					keys = append(keys, s.get("holdfast.key"))
				}
				return keys
			}
			require.ElementsMatch(t, []string{"timeout", "no quorum"}, kept("failed"))
			require.Equal(t, []string{"rejected"}, kept("rejected"))
		})
	}
}
