// Package fenceid recognizes the fence of a live migration. A fence is a CORRUPT alarm that stops
// the writes to one side, and only its member ID distinguishes it from a report of corruption.
package fenceid

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ErrFenced is a fenced Holdfast cluster's error for a keepalive, or a linearizable read of the latest keys.
var ErrFenced = status.Error(codes.FailedPrecondition,
	"holdfast: the cluster is fenced by a promotion or a migration, so its keys and leases may be out of date: "+
		"use the new primary")

const (
	// Mark is "HFM". It begins the member ID of every fence.
	Mark = 0x48464d
	// Bits is the number of bits that follow the mark.
	Bits = 40
)

// Is reports whether the member ID of a CORRUPT alarm is that of a fence.
func Is(memberID uint64) bool { return memberID>>Bits == Mark }
