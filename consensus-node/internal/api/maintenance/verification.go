package maintenance

import (
	"context"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// verifyAheadMax is how long a snapshot's first message waits for the verification. Until that message
// a proxy can still turn to another member, but it does not wait long for it.
const verifyAheadMax = 500 * time.Millisecond

// verification checks in the background that a snapshot can be restored.
type verification struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

// startVerification starts to verify a snapshot. The caller must call stop before closing the snapshot.
func startVerification(ctx context.Context, snapshot *store.DBSnapshot) *verification {
	ctx, cancel := context.WithCancel(ctx)
	v := &verification{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(v.done)
		if v.err = snapshot.Verify(ctx); v.err == nil {
			v.err = snapshot.VerifyValues(ctx)
		}
	}()
	return v
}

// wait returns the result.
func (v *verification) wait() error {
	<-v.done
	return v.err
}

// waitUpTo returns the result, or nil if there is none within timeout.
func (v *verification) waitUpTo(timeout time.Duration) error {
	select {
	case <-v.done:
		return v.err
	case <-time.After(timeout):
		return nil
	}
}

// failure returns the result, or nil if there is none yet.
func (v *verification) failure() error {
	select {
	case <-v.done:
		return v.err
	default:
		return nil
	}
}

func (v *verification) stop() {
	v.cancel()
	<-v.done
}
