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

// ticketFile is the ticket of a waiting process with the callers that it remembers. It keeps the file and the
// waiter's answer to Inspect in step. Its methods are safe for concurrent use.
type ticketFile struct {
	dir    datadir.Dir
	own    []string // this process's peer URLs
	waiter *waiter
	log    *slog.Logger

	mu      sync.Mutex
	stamp   datadir.Stamp // of the directory that the process waits with
	number  uint64
	callers automember.Callers
	learner bool   // as in datadir.Ticket
	plan    uint64 // as in InspectResponse, while there are no callers
	// writable is false while the directory has old data, and once the ticket is final.
	writable bool
}

// take continues with the stored ticket, unless it is used, is for another role or is the removed one. Old data stays as
// it is, and the ticket beside it never becomes an ID.
func (f *ticketFile) take(oldData, replica bool, removed, plan uint64) (number uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stored, err := f.dir.ReadTicket()
	if err != nil {
		return 0, err
	}
	f.number, f.callers, f.plan, f.writable = stored.Number, stored.Callers, plan, !oldData
	f.learner = stored.Learner && !oldData // the caller has judged old data
	if oldData || stored.Used || f.number != automember.TicketFor(f.number, replica) || f.number == removed {
		f.number = automember.TicketFor(rand.Uint64(), replica)
		if f.writable {
			err = f.write()
		}
	}
	if err == nil {
		f.publish()
	}
	return f.number, err
}

func (f *ticketFile) write() error {
	return f.store(datadir.Ticket{Number: f.number, Callers: f.callers, Learner: f.learner})
}

func (f *ticketFile) store(ticket datadir.Ticket) error {
	if err := f.stamp.Check(); err != nil {
		return err
	}
	err := f.dir.WriteTicket(ticket)
	return cmp.Or(f.stamp.Check(), err) // also pins the directories that the first write creates
}

// checkDir returns an error that wraps vfs.ErrReplaced if the ticket's directory has been replaced or has received data.
func (f *ticketFile) checkDir() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stamp.Check()
}

// restamp continues with a directory whose data has been set aside.
func (f *ticketFile) restamp() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stamp = f.dir.Stamp(); !f.stamp.Empty() {
		return fmt.Errorf("%s %w", f.dir.Path, vfs.ErrReplaced)
	}
	return nil
}

func (f *ticketFile) publish() {
	self := &peerv1.InspectResponse{Ticket: f.number, Empty: f.writable && len(f.dir.SetAsidePaths()) == 0}
	if len(f.callers) == 0 {
		self.Plan = f.plan
	}
	f.waiter.self.Store(self)
}

// remember records the peer URLs of a member that has contacted this process.
func (f *ticketFile) remember(urls []string) {
	urls = slices.DeleteFunc(slices.Clone(urls), func(url string) bool {
		parsed := config.NewURLs(config.Advertise)
		return slices.Contains(f.own, url) || parsed.Set(url) != nil || len(parsed.List()) != 1
	})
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
func (f *ticketFile) remembered() automember.Callers {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.callers)
}

// forgetEmpty forgets the callers that answered as empty processes, and returns the others.
func (f *ticketFile) forgetEmpty(reports automember.Reports) (automember.Callers, error) {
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

// updateRole replaces Ticket.Learner with the result of update, and returns it.
func (f *ticketFile) updateRole(update func(learner bool) bool) (learner bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.learner
	if f.learner = update(before); f.learner != before && f.writable {
		err = f.write()
	}
	return f.learner, err
}

// finish stores the ticket with which the process becomes a member.
func (f *ticketFile) finish(ticket datadir.Ticket) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.writable = false
	f.waiter.self.Store(nil) // it is no longer empty
	return f.store(ticket)
}
