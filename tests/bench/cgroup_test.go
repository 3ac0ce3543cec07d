package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCgroupParent(t *testing.T) {
	for own, want := range map[string]string{
		"5:cpu,cpuacct:/a\n4:memory:/b/c\n0::/d/e\n": "/sys/fs/cgroup/memory/b/c",
		"0::/user.slice/run.scope\n":                 "/sys/fs/cgroup/user.slice",
		"0::/\n":                                     "/sys/fs/cgroup",
	} {
		require.Equal(t, want, cgroupParent(own, "memory"))
	}
}

func TestSetMemoryLimit(t *testing.T) {
	for name, want := range map[string]map[string]string{
		"version 1":               {"memory.limit_in_bytes": "4096", "memory.memsw.limit_in_bytes": "4096"},
		"version 2":               {"memory.max": "4096", "memory.swap.max": "0"},
		"without swap accounting": {"memory.max": "4096"},
	} {
		dir := t.TempDir()
		for file := range want {
			require.NoError(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
		}
		require.NoError(t, setMemoryLimit(dir, 4096), name)
		for file, value := range want {
			got, err := os.ReadFile(filepath.Join(dir, file))
			require.NoError(t, err)
			require.Equal(t, value, string(got), name)
		}
	}
	require.Error(t, setMemoryLimit(t.TempDir(), 4096), "the memory controller is off")
}
