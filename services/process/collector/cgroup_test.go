package collector

import (
	"io/fs"
	"math"
	"testing"
	"testing/fstest"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/stretchr/testify/require"
)

func TestOnlyAnUnreadableLimitIsAnError(t *testing.T) {
	for name, tc := range map[string]struct {
		read, want       uint64
		readErr, wantErr error
		variable         string
	}{
		"limit":                     {read: 1 << 30, want: 1 << 30},
		"unreadable":                {readErr: fs.ErrPermission, wantErr: fs.ErrPermission},
		"no limit":                  {readErr: memlimit.ErrNoLimit},
		"huge limit":                {read: math.MaxUint64},
		"no cgroup":                 {readErr: memlimit.ErrNoCgroup},
		"other system":              {readErr: memlimit.ErrCgroupsNotSupported},
		"GOMEMLIMIT":                {read: 1 << 30, variable: "off"},
		"GOMEMLIMIT and unreadable": {readErr: fs.ErrPermission, variable: "1GiB"},
	} {
		t.Setenv("GOMEMLIMIT", tc.variable)
		limit, err := memoryLimit(func() (uint64, error) { return tc.read, tc.readErr })
		require.Equal(t, tc.want, limit, name)
		require.ErrorIs(t, err, tc.wantErr, name)
	}
}

func TestMemoryHighLowersTheLimit(t *testing.T) {
	for name, tc := range map[string]struct {
		own, parent string
		hard, want  uint64
		hardErr     error
	}{
		"none":             {own: "max", parent: "max", hard: 900, want: 900},
		"below the limit":  {own: "500", parent: "max", hard: 900, want: 500},
		"above the limit":  {own: "1000", parent: "max", hard: 900, want: 900},
		"of an ancestor":   {own: "500", parent: "300", hard: 900, want: 300},
		"without a limit":  {own: "500", parent: "max", hardErr: memlimit.ErrNoLimit, want: 500},
		"neither of these": {own: "max", parent: "max", hardErr: memlimit.ErrNoLimit},
	} {
		t.Setenv("GOMEMLIMIT", "")
		limit, err := memoryLimit(withHigh(func() (uint64, error) { return tc.hard, tc.hardErr }, fstest.MapFS{
			"proc/self/cgroup":                     {Data: []byte("1:cpu:/other\n0::/slice/unit\n")},
			"sys/fs/cgroup/slice/memory.high":      {Data: []byte(tc.parent + "\n")},
			"sys/fs/cgroup/slice/unit/memory.high": {Data: []byte(tc.own + "\n")},
		}))
		require.NoError(t, err, name)
		require.Equal(t, tc.want, limit, name)
	}
}
