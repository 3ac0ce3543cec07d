package api

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file recognizes the fence of a live migration. A fence is a CORRUPT alarm that stops
// the writes to one side, and only its member ID distinguishes it from a report of corruption.

// ErrFenced is a fenced Holdfast cluster's error for a keepalive, or a linearizable read of the latest keys.
var ErrFenced = status.Error(codes.FailedPrecondition,
	"holdfast: the cluster is fenced by a promotion or a migration, so its keys and leases may be out of date: "+
		"use the new primary")

const (
	// FenceMark is "HFM". It begins the member ID of every fence.
	FenceMark = 0x48464d
	// FenceBits is the number of bits that follow the mark.
	FenceBits = 40
)

// IsFence reports whether the member ID of a CORRUPT alarm is that of a fence.
func IsFence(memberID uint64) bool { return memberID>>FenceBits == FenceMark }
