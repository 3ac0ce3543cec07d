//go:build !linux

package main

import "errors"

const execOnCommand = "exec-on"

// errLinux is returned on other platforms, because measuring CPU time requires /proc.
var errLinux = errors.New("the comparison needs Linux")

type usage struct {
	cpuSeconds     float64
	peakBytes      int64
	residentBytes  int64
	anonymousBytes int64
	writtenBytes   int64
}

func execOn([]string) error                                  { return errLinux }
func pinSelf(int) error                                      { return errLinux }
func pinned(int, string, []string) (string, []string, error) { return "", nil, errLinux }
func serverEnvironment() []string                            { return nil }
func usageOf(int) (usage, error)                             { return usage{}, errLinux }
func forgetPeak(int) error                                   { return errLinux }
func isTmpfs(string) bool                                    { return false }
func freeBytes(string) (float64, error)                      { return 0, errLinux }
func busySeconds(int) (float64, error)                       { return 0, errLinux }
func lowestPriority() error                                  { return errLinux }
