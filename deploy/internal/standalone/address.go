package standalone

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/clock"
)

// addressEvery is the interval between checks for a change of this process's address.
const addressEvery = 2 * time.Second

// address is where proxies in other processes reach this process. The member list is not
// authoritative: an operator may update it before a move, or not at all. What counts is the address
// at which this process answers.
type address struct {
	current atomic.Pointer[string]
	// started holds the addresses in the member list at startup.
	started []string
}

// start records the addresses in the member list at startup. The first is used until follow
// replaces it.
func (a *address) start(listed []string) {
	a.started = listed
	a.set(listed[0])
}

// get returns the current address as a config.DialAddress.
func (a *address) get() string { return *a.current.Load() }

func (a *address) set(to string) { a.current.Store(&to) }

// follow keeps the address current until ctx is done. candidates returns the possible addresses,
// most likely first, and reached reports whether this process answers at one.
//
// follow switches from one address listed at startup to another only if that is the first candidate. A failed
// or slow probe does not prove that other processes cannot reach the current address, and they may be unable
// to reach a later candidate.
func (a *address) follow(ctx context.Context, candidates func() []string, reached func(context.Context, string) bool) error {
	ticker := clock.Boottime{}.NewTicker(addressEvery)
	defer ticker.Stop()
	for sure := ""; ; {
		if all := candidates(); len(all) > 0 && all[0] != sure {
			if i := slices.IndexFunc(all, func(one string) bool { return reached(ctx, one) }); i >= 0 {
				if i == 0 {
					sure = all[0]
				}
				if i == 0 || !slices.Contains(a.started, all[i]) || !slices.Contains(a.started, a.get()) {
					a.set(all[i])
				}
			}
		}
		select {
		case <-ticker.C():
		case <-ctx.Done():
			return nil
		}
	}
}
