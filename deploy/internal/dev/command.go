package dev

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfastdb/holdfast/services/process/command"
)

// The exit codes of env and of a shell.
const (
	codeCannotRun = 126
	codeNotFound  = 127
	// codeSignalBase plus the number of a signal stands for a program that the signal has ended.
	codeSignalBase = 128
)

// restoreCoreLimit undoes the change that every Holdfast program makes to its limit for core files.
var restoreCoreLimit = func() func() { //nolint:gochecknoglobals // it must read the limit before main runs
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_CORE, &limit) != nil {
		return func() {}
	}
	return func() { _ = syscall.Setrlimit(syscall.RLIMIT_CORE, &limit) }
}()

// become replaces this process with the command, by the rules of execvp(3). It returns only if the
// command cannot start.
func become(argv, env []string) error {
	runtime.LockOSThread() // the command gets the settings of the thread that starts it
	restoreThread()
	restoreCoreLimit()
	reason := error(syscall.ENOENT)
	for _, path := range candidates(argv[0]) {
		err := syscall.Exec(path, argv, env)
		if errors.Is(err, syscall.ENOEXEC) { // a script without #!
			err = syscall.Exec(shell, slices.Concat([]string{shell, path}, argv[1:]), env)
		}
		if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) && path != argv[0] {
			continue
		}
		reason = err
		if !errors.Is(err, syscall.EACCES) {
			break
		}
	}
	failed := command.ExitError{Code: codeCannotRun, Text: fmt.Sprintf("cannot run %q: %v", argv[0], reason)}
	if errors.Is(reason, syscall.ENOENT) {
		failed.Code = codeNotFound
	}
	return failed
}

// candidates returns the paths at which to look for a program, in order.
func candidates(name string) (paths []string) {
	if name == "" || strings.Contains(name, "/") {
		return []string{name}
	}
	dirs, set := os.LookupEnv("PATH")
	if !set {
		dirs = "/bin:/usr/bin"
	}
	for dir := range strings.SplitSeq(dirs, string(filepath.ListSeparator)) {
		paths = append(paths, cmp.Or(dir, ".")+"/"+name)
	}
	return paths
}
