package fanout

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/clients"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// Guard supplies the rights of one stream's client. rights.Stream implements it.
type Guard interface {
	// Current reports whether the rights reflect every auth change that the proxy knows of.
	Current(*watch.Rights) bool
	// Confirmed reports whether the proxy is sure that it has missed no auth change.
	Confirmed() bool
	// Fetch returns current rights, or an error if no node answers in time.
	Fetch(context.Context) (*watch.Rights, error)
	// ExtendToken counts as a use of the client's token. It does not block.
	ExtendToken(context.Context)
	Close()
}

// Both errors have code Unavailable, so that clients open a new stream.
var (
	errUnconfirmed   = status.Error(codes.Unavailable, "holdfast: no consensus node confirmed the permissions of this watch stream in time; open a new stream")
	errRightsChanged = status.Error(codes.Unavailable, "holdfast: the permissions of this watch stream have changed; open a new stream")
)

// withhold reports whether the stream must send nothing for now, because it has events and the client's
// right to them is in doubt. It starts fetching the rights if they are out of date. An error ends the
// stream. The caller holds cs.mu.
func (cs *clientStream) withhold() (bool, error) {
	confirmed := cs.guard.Confirmed() // before Current, because the read that confirms the auth version may also raise it
	current := cs.guard.Current(cs.core.Rights())
	if !current && !cs.fetchingRights && (cs.core.Watches() > 0 || cs.core.HasEvents()) {
		cs.fetchingRights = true
		go cs.refreshRights(cs.grpc.Context())
	}
	switch {
	case !cs.core.HasEvents() || current && confirmed:
		cs.withheldSince = nil
		return false, nil
	case cs.withheldSince == nil:
		cs.withheldSince = new(time.Now())
	case time.Since(*cs.withheldSince) > cs.server.config.Hubs.timing().Request():
		return true, errUnconfirmed
	}
	return true, nil
}

// refreshRights makes one attempt to fetch the client's rights. The stream's task starts another if the
// rights are still out of date.
func (cs *clientStream) refreshRights(ctx context.Context) {
	if cs.updateRights(ctx) != nil {
		_ = pauseBeforeRetry(ctx) // the task checks ctx
	}
	cs.mu.Lock()
	cs.fetchingRights = false
	cs.mu.Unlock()
	cs.task.wake()
}

// updateRights brings the Core's rights up to date.
func (cs *clientStream) updateRights(ctx context.Context) error {
	cs.mu.Lock()
	current := cs.guard.Current(cs.core.Rights())
	cs.mu.Unlock()
	if current {
		return nil
	}
	rights, err := cs.guard.Fetch(ctx)
	if err != nil {
		return err
	}
	cs.with(false, func(c *watch.Core) { //nolint:contextcheck // streams to hubs are shared
		before := c.Watches()
		cancelledAll := c.SetRights(rights)
		if c.Watches() < before && clients.IgnoresCancellations(ctx) {
			cs.revoked = true
		}
		if cancelledAll && clients.HidesCancelReason(ctx) {
			cs.over = errRightsChanged
		}
	})
	return nil
}
