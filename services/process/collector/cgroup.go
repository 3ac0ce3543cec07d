package collector

import (
	"errors"
	"math"
	"os"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// This file reads the memory limit of the process's cgroup.

// CgroupLimit returns the limit in bytes that the process should follow. It is 0 if there is none, or if
// GOMEMLIMIT replaces it. An error means that a limit may exist but cannot be read. The result of the first
// call is kept, so that the limit can be applied before the error can be logged.
var CgroupLimit = sync.OnceValues(func() (uint64, error) {
	return memoryLimit(withHigh(memlimit.FromCgroup, os.DirFS("/")))
})

func memoryLimit(read memlimit.Provider) (uint64, error) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return 0, nil
	}
	limit, err := read()
	if limit >= math.MaxInt64 || errors.Is(err, memlimit.ErrNoLimit) || errors.Is(err, memlimit.ErrNoCgroup) || errors.Is(err, memlimit.ErrCgroupsNotSupported) {
		return 0, nil
	}
	return limit, err
}
