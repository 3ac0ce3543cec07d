package bootstrap

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/config"
)

// joinStateFile holds the datadir.JoinState of a process that waits for a cluster. It writes each
// change to the file, and to the waiter's answer to Inspect. Its methods are safe for concurrent
// use.
type joinStateFile struct {
	dir    datadir.Dir
	own    []string // this process's peer URLs
	waiter *waiter
	log    *slog.Logger

	mu                 sync.Mutex
	stamp              datadir.Stamp // of the directory that the process waits with
	dirID              uint64
	callers            automember.Callers
	learner            bool   // as in datadir.JoinState
	bootstrapClusterID uint64 // sent as InspectResponse.Plan while there are no callers
	// writable is false while the directory has old data, and once the state is final.
	writable bool
}

// take returns the directory ID with which the process tries to become a member. It reuses the
// stored ID, so that a restart continues an interrupted join. It chooses a new one if Raft has run
// with the stored ID, if that ID was made for the other role (replica or not), or if it equals
// removed, an ID that the cluster has removed.
//
// If oldData is set, the directory still holds unusable data. Nothing is written then, and the
// returned ID only identifies the process; it never becomes a member ID.
func (f *joinStateFile) take(oldData, replica bool, removed, bootstrapClusterID uint64) (dirID uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stored, err := f.dir.ReadJoinState()
	if err != nil {
		return 0, err
	}
	f.dirID, f.callers, f.bootstrapClusterID, f.writable = stored.DirID, stored.Callers, bootstrapClusterID, !oldData
	f.learner = stored.Learner && !oldData // the caller has judged old data
	if oldData || stored.Used || f.dirID != automember.DirIDFor(f.dirID, replica) || f.dirID == removed {
		f.dirID = automember.DirIDFor(rand.Uint64(), replica)
		if f.writable {
			err = f.write()
		}
	}
	if err == nil {
		f.publish()
	}
	return f.dirID, err
}

func (f *joinStateFile) write() error {
	return f.store(datadir.JoinState{DirID: f.dirID, Callers: f.callers, Learner: f.learner})
}

func (f *joinStateFile) store(state datadir.JoinState) error {
	if err := f.stamp.Check(); err != nil {
		return err
	}
	err := f.dir.WriteJoinState(state)
	return cmp.Or(f.stamp.Check(), err) // also pins the directories that the first write creates
}

// checkDir returns an error that wraps vfs.ErrReplaced if the data directory has been replaced or has received data.
func (f *joinStateFile) checkDir() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stamp.Check()
}

// restamp continues with a directory whose data has been set aside.
func (f *joinStateFile) restamp() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stamp = f.dir.Stamp(); !f.stamp.Empty() {
		return fmt.Errorf("%s %w", f.dir.Path, vfs.ErrReplaced)
	}
	return nil
}

func (f *joinStateFile) publish() {
	self := &peerv1.InspectResponse{Ticket: f.dirID, Empty: f.writable && len(f.dir.SetAsidePaths()) == 0}
	if len(f.callers) == 0 {
		self.Plan = f.bootstrapClusterID
	}
	f.waiter.self.Store(self)
}

// callerURLs returns those of the URLs with which a caller names itself that are valid and not this process's own.
func callerURLs(urls, own []string) []string {
	return slices.DeleteFunc(slices.Clone(urls), func(url string) bool {
		parsed := config.NewURLs(config.Advertise)
		return slices.Contains(own, url) || parsed.Set(url) != nil || len(parsed.List()) != 1
	})
}

// remember records the peer URLs of a member that has contacted this process.
func (f *joinStateFile) remember(urls []string) {
	urls = callerURLs(urls, f.own)
	f.mu.Lock()
	defer f.mu.Unlock()
	callers, added := f.callers.With(urls)
	if !added || !f.writable {
		return
	}
	f.callers = callers
	f.publish()
	if err := f.write(); err != nil {
		f.log.Warn("failed to record a member that has contacted this process, so a restart forgets it", "error", err)
	}
	// Not a warning: the first member to bootstrap dials the others too.
	f.log.Info("another member has contacted this process, which will join its cluster instead of starting another",
		"peer_urls", callers[len(callers)-1])
}

// remembered returns a copy of the callers.
func (f *joinStateFile) remembered() automember.Callers {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.callers)
}

// forgetEmpty forgets the callers that answered as empty processes, and returns the others.
func (f *joinStateFile) forgetEmpty(reports automember.Reports) (automember.Callers, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	remaining := f.callers.WithoutEmpty(reports)
	if len(remaining) == len(f.callers) || !f.writable {
		return remaining, nil
	}
	f.callers = remaining
	f.publish()
	return remaining, f.write()
}

// updateRole replaces JoinState.Learner with the result of update, and returns it.
func (f *joinStateFile) updateRole(update func(learner bool) bool) (learner bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.learner
	if f.learner = update(before); f.learner != before && f.writable {
		err = f.write()
	}
	return f.learner, err
}

// finish stores the state with which the process becomes a member.
func (f *joinStateFile) finish(state datadir.JoinState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writable = false
	f.waiter.self.Store(nil) // it is no longer empty
	return f.store(state)
}
