package health

import "errors"

// ErrWritesStalled is why a process is unhealthy while its leader is stalled.
var ErrWritesStalled = errors.New("the leader cannot commit writes: check the disks of the voters")

// MemberFaultPrefix starts the entry in a Status response's errors that reports a fault of the
// responding member's own storage. The cause follows it.
const MemberFaultPrefix = "holdfast: member is unhealthy: "

// LowDiskSpace starts the cause if the member is low on disk space.
const LowDiskSpace = "low on disk space"

// EditedDatabase begins the fault of a member whose database a tool has changed, until the other members confirm it.
const EditedDatabase = "another program has changed this member's database"
