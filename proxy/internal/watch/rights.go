package watch

import (
	"cmp"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/api"
)

// Rights says what the client of a stream may watch. It is immutable; nil permits everything.
type Rights struct {
	// Version is the auth version that the rights reflect.
	Version  api.AuthVersion
	Readable api.Ranges
	// Refusal is set instead of Readable if the client's credentials are missing or invalid.
	Refusal error
}

// Denial is a watch that was refused or canceled for lack of permission.
type Denial struct {
	Key, End string
	Err      error
}

func (c *Core) permits(key, end string) bool {
	return c.rights == nil || c.rights.Refusal == nil && c.rights.Readable.Covers(key, end)
}

// deny returns etcd's cancel reason for a watch on a range and records the Denial, or returns "" if the
// watch is permitted.
func (c *Core) deny(key, end string) string {
	if c.permits(key, end) {
		return ""
	}
	err := cmp.Or(c.rights.Refusal, rpctypes.ErrGRPCPermissionDenied)
	c.effects.Denied = append(c.effects.Denied, Denial{key, end, err})
	return err.Error()
}

// Rights returns the rights in force.
func (c *Core) Rights() *Rights { return c.rights }

// SetRights applies rights to new and existing watches, unless newer ones are in force. It cancels the
// watches that are no longer permitted, and drops their buffered events. It reports whether it cancelled
// some and left none.
func (c *Core) SetRights(rights *Rights) (cancelledAll bool) {
	if c.rights != nil && c.rights.Version > rights.Version {
		return false
	}
	c.rights = rights
	cancelled := false
	for _, w := range slices.Clone(c.watches.all) { // cancel may compact the list
		if w.state == canceled {
			continue
		}
		if reason := c.deny(w.Key, w.End); reason != "" {
			c.cancel(w.id, reason)
			cancelled = true
		}
	}
	return cancelled && c.live == 0
}

// HasEvents reports whether events are buffered for the client.
func (c *Core) HasEvents() bool { return c.bytes > 0 }
