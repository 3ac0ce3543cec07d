package edge

import (
	"context"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// Clients can send any API version, so at most versionsMax distinct ones that match versionForm become metric
// labels. The others count as unknownVersion, like calls without one.
const (
	versionsMax    = 32
	unknownVersion = "unknown"
)

var versionForm = regexp.MustCompile(`^[0-9]{1,3}(\.[0-9]{1,3}){1,2}$`)

// clientVersions counts the calls of one type, unary or stream, by the client's API version.
type clientVersions struct {
	vec      *prometheus.CounterVec
	unknown  prometheus.Counter
	counters sync.Map // version to prometheus.Counter
	size     atomic.Int64
}

func newClientVersions(vec *prometheus.CounterVec, kind string) *clientVersions {
	vec = vec.MustCurryWith(prometheus.Labels{"type": kind})
	return &clientVersions{vec: vec, unknown: vec.WithLabelValues(unknownVersion)}
}

func (c *clientVersions) count(ctx context.Context) {
	counter := c.unknown
	if values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); len(values) > 0 {
		if known, ok := c.counters.Load(values[0]); ok {
			counter = known.(prometheus.Counter)
		} else if c.size.Load() < versionsMax && versionForm.MatchString(values[0]) {
			counter = c.vec.WithLabelValues(values[0])
			if _, raced := c.counters.LoadOrStore(values[0], counter); !raced {
				c.size.Add(1)
			}
		}
	}
	counter.Inc()
}
