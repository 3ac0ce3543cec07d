package app

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
)

// pacingObserver also reports the latency of writes to the transport, which paces snapshots by it.
type pacingObserver struct {
	backend.Observer
	transport *transport.Transport
}

// Request implements backend.Observer.
func (o pacingObserver) Request(kind backend.RequestKind, failed bool, took time.Duration, exemplar trace.TraceID) {
	o.Observer.Request(kind, failed, took, exemplar)
	if kind == backend.RequestPut || kind == backend.RequestTxn || kind == backend.RequestDeleteRange {
		o.transport.ObserveWrite(took)
	}
}
