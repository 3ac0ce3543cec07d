package datadir

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// JoinState records how a directory became a member's under --auto-membership; see package
// automember. It is stored as JSON in the file member/ticket.
type JoinState struct {
	// DirID is the directory ID: a random number that a process chooses while the directory is empty.
	DirID uint64 `json:"number"`
	// Joined means that DirID is the member's ID.
	Joined bool `json:"joined,omitempty"`
	// Founders are the directory IDs of all initial members, if this member bootstrapped with them.
	Founders []uint64 `json:"founders,omitempty"`
	// Callers are the peer URLs of the members that have contacted this directory's process while it waited.
	Callers [][]string `json:"callers,omitempty"`
	// Learner is set while the directory's member is a learner that an operator added, and outlasts its removal.
	Learner bool `json:"learner,omitempty"`
	// Used is set before Raft first runs. Until then, the directory has never voted.
	Used bool `json:"used,omitempty"`
}

// JoinStatePath returns the path of the file that holds the JoinState.
func (d Dir) JoinStatePath() string { return filepath.Join(d.Path, "member", "ticket") }

// ReadJoinState returns the stored state. It returns the zero value if the file is missing or damaged, which is
// safe: the directory then counts as wiped, or as a member that helps no other to bootstrap.
func (d Dir) ReadJoinState() (JoinState, error) {
	data, err := os.ReadFile(d.JoinStatePath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return JoinState{}, d.openError("ticket", err)
	}
	var t JoinState
	if valid := json.Unmarshal(data, &t) == nil; !valid {
		t = JoinState{}
	}
	return t, nil
}

// WriteJoinState replaces the stored state atomically and durably.
func (d Dir) WriteJoinState(t JoinState) error {
	path := d.JoinStatePath()
	if err := (vfs.OS{}).MkdirAll(filepath.Dir(path)); err != nil {
		return failure.Wrap(failure.Config, "data directory "+d.Path+" cannot be created: choose another --data-dir", err)
	}
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return d.openError("ticket", err)
	}
	if err = errors.Join(json.NewEncoder(f).Encode(t), f.Sync(), f.Close()); err == nil {
		err = vfs.Move(f.Name(), path)
	}
	if err != nil {
		return failure.Wrap(failure.Storage, "the data directory "+d.Path+" could not be written", err)
	}
	return nil
}

// RecordRole stores JoinState.Learner if it has changed.
func (d Dir) RecordRole(learner bool) error {
	t, err := d.ReadJoinState()
	if err != nil || t.Learner == learner {
		return err
	}
	t.Learner = learner
	return d.WriteJoinState(t)
}
