package main

import (
	"os"
	"path/filepath"
	"strings"
)

// observe adds what a test binary has used. log is the text that it wrote for -test.testlogfile, with which the go
// command does the same. dir is the directory in which it started.
func (in *inputs) observe(files *checkout, dir, log string) {
	seen := map[string]bool{}
	for line := range strings.Lines(log) {
		operation, target, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}
		switch {
		case operation == "chdir":
			dir = target
		case operation != "open" && operation != "stat", seen[operation+target]:
		default:
			seen[operation+target] = true
			in.used(files, filepath.Clean(target), operation == "open")
		}
	}
}

// used adds a path that a test has looked for, or opened. Starting a program counts as opening it.
func (in *inputs) used(files *checkout, target string, opened bool) {
	name, inside := files.name(target)
	if inside && strings.HasPrefix(name, "bin/") {
		in.Scope = max(in.Scope, scopePrograms)
		return
	}
	if inside {
		in.Files = append(in.Files, name)
		if opened && files.entries[name] != nil {
			in.Listed = append(in.Listed, name)
		}
	}
	if info, err := os.Stat(target); err != nil || !opened || !isProgram(info) {
		return
	}
	in.Scope = max(in.Scope, scopePrograms)
	if filepath.Base(target) == "git" {
		in.Scope = scopeAll
	}
	if !inside {
		in.Installed = append(in.Installed, target)
	}
}
