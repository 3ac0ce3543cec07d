package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// errCgroup marks a failure to set up a limit, as opposed to a failure under it.
var errCgroup = errors.New("cannot limit a process (set -cgroup to a cgroup in which this user may create others)")

// joinScript moves a shell into the cgroup $0 and replaces it with the command in its other arguments.
const joinScript = `echo $$ > "$0/cgroup.procs" && exec "$@"`

// cgroups are the directories of the cgroups that one measurement has created.
type cgroups []string

// limit gives each process of the layout, except NATS, a cgroup with the memory limit of the settings, if they have one.
func (c *cgroups) limit(s settings, layout runner.Layout) error {
	if s.limitMiB == 0 {
		return nil
	}
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if p.Name == "nats" {
				continue
			}
			dir, err := c.create(s, "memory", p.Name)
			if err == nil {
				err = setMemoryLimit(dir, int64(s.limitMiB)<<20)
			}
			if err != nil {
				return errors.Join(errCgroup, err)
			}
			tier[i].Path, tier[i].Args = "/bin/sh", append([]string{"-c", joinScript, dir, p.Path}, p.Args...)
		}
	}
	return nil
}

// limitCPU moves a process into a new cgroup with a quota of so many percent of one CPU.
func (c *cgroups) limitCPU(s settings, pid, percent int) error {
	const periodUs = 20_000 // short, so that a throttled process pauses only briefly
	dir, err := c.create(s, "cpu", "quota")
	if err != nil {
		return errors.Join(errCgroup, err)
	}
	quotaUs := periodUs * percent / 100
	err = writeSetting(dir, "cpu.max", quotaUs, periodUs)
	if errors.Is(err, fs.ErrNotExist) { // version 1
		err = errors.Join(writeSetting(dir, "cpu.cfs_period_us", periodUs), writeSetting(dir, "cpu.cfs_quota_us", quotaUs))
	}
	if err := errors.Join(err, writeSetting(dir, "cgroup.procs", pid)); err != nil {
		return errors.Join(errCgroup, err)
	}
	return nil
}

// create creates a cgroup that has the controller.
func (c *cgroups) create(s settings, controller, name string) (dir string, _ error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	dir, err = os.MkdirTemp(cmp.Or(s.cgroup, cgroupParent(string(own), controller)), "holdfast-bench-"+name+"-")
	if err == nil {
		*c = append(*c, dir)
	}
	return dir, err
}

// writeSetting writes numbers to an existing file of a cgroup.
func writeSetting(dir, name string, numbers ...any) error {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(file, numbers...)
	return errors.Join(err, file.Close())
}

// cgroupParent returns the directory for new cgroups, given the content of /proc/self/cgroup. In version 1 it is
// the process's cgroup of the controller. Version 2 limits no children of a cgroup that has processes,
// so there it is the parent.
func cgroupParent(own, controller string) (dir string) {
	const root = "/sys/fs/cgroup"
	for line := range strings.Lines(own) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch controllers, path, _ := strings.Cut(rest, ":"); {
		case slices.Contains(strings.Split(controllers, ","), controller):
			return filepath.Join(root, controller, path)
		case controllers == "":
			dir = filepath.Join(root, filepath.Dir(path))
		}
	}
	return dir
}

// setMemoryLimit limits a cgroup of either version to the given memory, without swap.
func setMemoryLimit(dir string, bytes int64) error {
	write := func(name string, value int64) error { return writeSetting(dir, name, value) }
	swapFile, swapBytes := "memory.swap.max", int64(0)
	err := write("memory.max", bytes)
	if errors.Is(err, fs.ErrNotExist) {
		swapFile, swapBytes = "memory.memsw.limit_in_bytes", bytes // memory and swap together
		err = write("memory.limit_in_bytes", bytes)
	}
	if err != nil {
		return fmt.Errorf("set the limit: %w", err)
	}
	if err := write(swapFile, swapBytes); !errors.Is(err, fs.ErrNotExist) { // a kernel may lack swap accounting
		return err
	}
	return nil
}

// remove deletes the cgroups, whose processes must have exited.
func (c *cgroups) remove() (err error) {
	for _, dir := range *c {
		if failed := os.Remove(dir); failed != nil {
			err = errors.Join(err, errCgroup, failed)
		}
	}
	*c = nil
	return err
}
