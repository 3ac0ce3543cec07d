package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/failure"
)

// Ticket records how a directory became a member's under --auto-membership; see package automember.
type Ticket struct {
	Number uint64 `json:"number"`
	// Joined means that Number is the member's ID.
	Joined bool `json:"joined,omitempty"`
	// Founders are the tickets with which the member bootstrapped.
	Founders []uint64 `json:"founders,omitempty"`
	// Callers are the peer URLs of the members that have contacted this directory's process while it waited.
	Callers [][]string `json:"callers,omitempty"`
	// Learner is set while the directory's member is a learner that an operator added, and outlasts its removal.
	Learner bool `json:"learner,omitempty"`
	// Used is set before Raft first runs.
	Used bool `json:"used,omitempty"`
}

// TicketPath returns the path of the ticket file.
func (d Dir) TicketPath() string { return filepath.Join(d.Path, "member", "ticket") }

// ReadTicket returns the stored ticket. It returns the zero value if the file is missing or damaged, which is
// safe: the directory then counts as wiped, or as a member that helps no other to bootstrap.
func (d Dir) ReadTicket() (Ticket, error) {
	data, err := os.ReadFile(d.TicketPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Ticket{}, d.openError("ticket", err)
	}
	var t Ticket
	if valid := json.Unmarshal(data, &t) == nil; !valid {
		t = Ticket{}
	}
	return t, nil
}

// WriteTicket replaces the stored ticket atomically and durably.
func (d Dir) WriteTicket(t Ticket) error {
	path := d.TicketPath()
	if err := (vfs.OS{}).MkdirAll(filepath.Dir(path)); err != nil {
		return failure.Wrap(failure.Config, "data directory "+d.Path+" cannot be created: choose another --data-dir", err)
	}
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return d.openError("ticket", err)
	}
	if err = errors.Join(json.NewEncoder(f).Encode(t), f.Sync(), f.Close()); err == nil {
		err = moveDurably(f.Name(), path)
	}
	if err != nil {
		return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
	}
	return nil
}

// RecordRole stores Ticket.Learner if it has changed.
func (d Dir) RecordRole(learner bool) error {
	t, err := d.ReadTicket()
	if err != nil || t.Learner == learner {
		return err
	}
	t.Learner = learner
	return d.WriteTicket(t)
}

func moveDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(vfs.OS{}.SyncDir(filepath.Dir(to)), vfs.OS{}.SyncDir(filepath.Dir(from)))
}
