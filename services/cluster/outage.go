package cluster

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

const (
	// warnEvery is the interval between warnings about one outage.
	warnEvery = 30 * time.Second
	// warnGap is the minimum interval between warnings about a peer that keeps failing and recovering.
	warnGap = 3 * time.Second
)

// OutageLog logs rate-limited warnings while one peer is unreachable, and one line when it recovers.
// A peer that has never answered may not have been started yet, so the first line about it is no warning.
// It is not safe for concurrent use.
type OutageLog struct {
	// Log carries the attributes that identify the peer.
	Log *slog.Logger
	// Peer is the subject of the messages, such as "consensus node".
	Peer string

	warned time.Time
	open   bool // the last line reported a failure
	// began is the time of the first attempt, and reached is set once one has succeeded.
	began   time.Time
	reached bool
}

// Observe records the result of an attempt to reach the peer; nil is success.
func (o *OutageLog) Observe(err error) {
	o.began, o.reached = cmp.Or(o.began, time.Now()), o.reached || err == nil
	switch since := time.Since(o.warned); {
	case err == nil && o.open:
		o.open = false
		o.Log.Info(o.Peer + " is reachable again")
	case err != nil && (since >= warnEvery || !o.open && since >= warnGap):
		o.open, o.warned = true, time.Now()
		log := o.Log.Warn
		if !o.reached && logging.MayBeStarting(o.began) {
			log = o.Log.Info
		}
		log(o.Peer+" is unreachable", "error", err)
	}
}

// Cause returns a non-nil error of a gRPC call without gRPC's wrapping, for messages to operators.
func Cause(err error) error {
	text := status.Convert(err).Message()
	if quoted, ok := strings.CutPrefix(text, "connection error: desc = "); ok {
		if plain, err := strconv.Unquote(quoted); err == nil {
			text = strings.TrimPrefix(plain, "transport: Error while dialing: ")
			text = strings.TrimPrefix(text, "transport: authentication handshake failed: ")
		}
	}
	if detail, ok := strings.CutPrefix(text, "error reading server preface: "); ok {
		switch {
		case strings.HasSuffix(detail, net.ErrClosed.Error()): // gRPC closed it at the connect timeout
			text = "connected, but no response to the gRPC handshake"
		case strings.HasPrefix(detail, "http2: "), strings.Contains(detail, "HTTP/1"):
			text = "not a gRPC server: " + detail
		}
	}
	return errors.New(text)
}
