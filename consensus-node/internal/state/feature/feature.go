// Package feature defines the feature levels that keep members of different releases compatible.
//
// A level names a set of log entries and database rows. Three rules follow from it:
//
//   - The leader proposes a command only if every member supports the command's level ([Usable]).
//   - An entry's version is the highest level of its commands. Applying it raises the format number of
//     the database to that level, in the transaction that holds the entry's changes.
//   - A program refuses entries, databases and snapshots above the level that it supports.
//
// Upgrading alone never raises the level, so a cluster can be rolled back until it first uses a
// newer feature.
//
// To add a kind of entry, or to change what an existing one does, add a level, raise [Supported],
// and return the new level from [Of] for the new commands.
package feature

import (
	"fmt"
	"slices"
	"strconv"

	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Level is a feature level. Higher levels include lower ones.
type Level uint32

const (
	// Base is the level of the first release. It has no authentication.
	Base Level = 1
	// Auth adds users, roles and tokens, commands that name their user, and more than one learner.
	Auth Level = 2
	// Import adds the steps and the state of an import from another cluster.
	Import Level = 3
	// Compression lets each member compress the values in its database and its log.
	Compression Level = 4
	// Standby adds the progress and the forced promotion of an import.
	Standby Level = 5
	// Supported is the highest level that this program understands.
	Supported = Standby
	// unknown is above every level, so a command that Of does not list is never proposed.
	unknown = ^Level(0)
)

// Of returns the lowest level at which every member applies the command correctly.
func Of(c *journalv1.Command) Level {
	switch c.GetCommand().(type) {
	case *journalv1.Command_Put, *journalv1.Command_DeleteRange, *journalv1.Command_Txn, *journalv1.Command_Compact,
		*journalv1.Command_LeaseGrant, *journalv1.Command_LeaseRevoke, *journalv1.Command_LeaseExpire,
		*journalv1.Command_LeaseCheckpoint, *journalv1.Command_ViewChange, *journalv1.Command_Alarm,
		*journalv1.Command_MemberAttributes, *journalv1.Command_ClusterVersion:
		if c.GetAuthRevision() != 0 {
			return Auth
		}
		return Base
	case *journalv1.Command_Auth, *journalv1.Command_Login, *journalv1.Command_ExtendTokens:
		return Auth
	case *journalv1.Command_ImportStep:
		if c.GetStandbyUnixMs() != 0 {
			return Standby
		}
		return Import
	case *journalv1.Command_AllowCompression:
		return Compression
	}
	return unknown
}

// Usable returns the highest level whose commands may be proposed. inUse is the level of the applied
// state. members holds the level that each member last reported, learners included, and 0 for a member
// that has not reported one.
func Usable(inUse Level, members []Level) Level {
	if len(members) == 0 {
		return inUse
	}
	common := slices.Min(members)
	return max(inUse, common)
}

// Row returns the stored form of the level.
func (l Level) Row() []byte { return strconv.AppendUint(nil, uint64(l), 10) }

// Parse reads a stored level. It returns an error if the level is above supported.
func Parse(row []byte, supported Level) (Level, error) {
	level, err := strconv.ParseUint(string(row), 10, 32)
	if err != nil || Level(level) < Base || Level(level) > supported {
		return 0, fmt.Errorf("the data has feature level %q and this release supports up to %d: use a newer release", row, supported)
	}
	return Level(level), nil
}
