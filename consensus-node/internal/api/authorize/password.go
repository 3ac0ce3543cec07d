package authorize

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"runtime"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// This file hashes and verifies passwords with bcrypt. Each takes tens of milliseconds of CPU time,
// so a Hasher limits how many run at once, and logins cannot starve other requests.

const (
	// waitingMax limits the calls that wait for their turn. Further ones are refused.
	waitingMax = 1024
	// verifiedPasswordsMax limits the remembered passwords. At the limit all are forgotten.
	verifiedPasswordsMax = 1 << 14
)

// Hasher verifies passwords on at most half of the CPUs. It hashes new ones in a separate queue, one at a
// time, so that a flood of logins cannot block a password change. It is safe for concurrent use.
type Hasher struct {
	cost            int
	logins, changes queue

	// verified maps a bcrypt hash to an HMAC of the password that matched it. This cache avoids bcrypt for
	// repeated logins: etcd's Go client logs in for every new stream. The HMAC key exists only in this
	// process's memory.
	mu       sync.Mutex
	key      []byte
	verified map[string][]byte
}

// ValidCost reports whether bcrypt accepts a cost.
func ValidCost(cost uint) bool { return cost >= uint(bcrypt.MinCost) && cost <= uint(bcrypt.MaxCost) }

// NewHasher returns a Hasher. As in etcd, an invalid cost is replaced with the default of 10.
func NewHasher(cost uint) *Hasher {
	if !ValidCost(cost) {
		cost = uint(bcrypt.DefaultCost)
	}
	return &Hasher{
		cost: int(cost), key: []byte(rand.Text()), verified: map[string][]byte{},
		logins:  queue{running: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))},
		changes: queue{running: semaphore.NewWeighted(1)},
	}
}

// Hash returns the bcrypt hash of a password. It fails for one of more than 72 bytes, when ctx ends, and
// with ErrGRPCRequestTooManyRequests.
func (h *Hasher) Hash(ctx context.Context, password string) ([]byte, error) {
	if err := h.changes.acquire(ctx); err != nil {
		return nil, err
	}
	defer h.changes.release()
	defer stage.Begin(ctx, stage.Stage{Name: stage.Password})()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), h.cost)
	if err != nil {
		return nil, status.Error(codes.Unknown, err.Error()) // etcd's code
	}
	return hash, nil
}

// Verify returns nil if the password matches the hash, and ErrGRPCAuthFailed if not. It can also fail
// when ctx ends, and with ErrGRPCRequestTooManyRequests.
func (h *Hasher) Verify(ctx context.Context, hash []byte, password string) error {
	mac := hmac.New(sha256.New, h.key)
	mac.Write(hash)
	mac.Write([]byte(password))
	sum := mac.Sum(nil)
	if h.known(hash, sum) {
		return nil
	}
	if err := h.logins.acquire(ctx); err != nil {
		return err
	}
	defer h.logins.release()
	if h.known(hash, sum) { // verified by a call that was ahead in the queue
		return nil
	}
	defer stage.Begin(ctx, stage.Stage{Name: stage.Password})()
	if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil {
		return rpctypes.ErrGRPCAuthFailed
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.verified) >= verifiedPasswordsMax {
		clear(h.verified)
	}
	h.verified[string(hash)] = sum
	return nil
}

// known reports whether sum belongs to the remembered password. A wrong guess makes it forget that password:
// otherwise a caller who keeps the queue full could test guesses without paying for bcrypt.
func (h *Hasher) known(hash, sum []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if hmac.Equal(h.verified[string(hash)], sum) {
		return true
	}
	delete(h.verified, string(hash))
	return false
}

// queue limits the bcrypt calls that run and that wait.
type queue struct {
	running *semaphore.Weighted // has one unit taken for each call in progress
	waiting atomic.Int64
}

func (q *queue) acquire(ctx context.Context) error {
	defer q.waiting.Add(-1)
	if q.waiting.Add(1) > waitingMax {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	defer stage.Begin(ctx, stage.Stage{Name: stage.Queue + "passwords"})()
	return q.running.Acquire(ctx, 1)
}

func (q *queue) release() { q.running.Release(1) }
