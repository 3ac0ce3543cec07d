package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// scope is a set of files on which a step depends as a whole. Each scope includes the ones before it.
type scope int

const (
	// scopeModules has the files that select the versions of dependencies.
	scopeModules scope = iota
	// scopePrograms adds all that a program may be built from or configured with.
	scopePrograms
	// scopeCode adds the tests and their data.
	scopeCode
	// scopeAll adds the documentation and the last commit.
	scopeAll
)

func (s *scope) parse(text string) error {
	parsed, ok := map[string]scope{"programs": scopePrograms, "code": scopeCode, "all": scopeAll}[text]
	if !ok {
		return fmt.Errorf("unknown scope %q", text)
	}
	*s = parsed
	return nil
}

// scopeOf returns the smallest scope that has the file.
func scopeOf(name string) scope {
	switch base := path.Base(name); {
	case base == "go.mod", base == "go.sum", base == "go.work", base == "go.work.sum":
		return scopeModules
	case strings.HasSuffix(name, "_test.go"), strings.Contains(name, "/testdata/"):
		return scopeCode
	case strings.HasSuffix(name, ".md"), strings.HasPrefix(name, "docs/"):
		return scopeAll
	}
	return scopePrograms
}

// inputs says what a step depends on. It holds no contents, so it can be applied to a later checkout. A step can
// only come to depend on something else through a change to one of these.
type inputs struct {
	Scope scope
	// Linked has the directories of the packages that a test binary links, and Tested that of its tests.
	Linked []string
	Tested string
	// Files have been embedded, opened or looked for, and Listed has the directories that have been read.
	Files, Listed []string
	// Installed has the absolute paths of the machine's programs that have been started.
	Installed []string
}

// normalize sorts the lists and removes duplicates.
func (in *inputs) normalize() {
	for _, list := range []*[]string{&in.Linked, &in.Files, &in.Listed, &in.Installed} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
}

// includes reports whether the file is in the scope or in one of the packages. The inputs must be normalized.
func (in *inputs) includes(name string) bool {
	needed, dir := scopeOf(name), path.Dir(name)
	if needed <= in.Scope {
		return true
	}
	if needed == scopeCode {
		return dir == in.Tested || strings.HasPrefix(name, in.Tested+"/testdata/")
	}
	_, linked := slices.BinarySearch(in.Linked, dir)
	return needed == scopePrograms && linked
}

// digest returns a hash of the inputs as they are in the checkout and on this machine.
func (in *inputs) digest(files *checkout) string {
	hash := sha256.New()
	for _, name := range files.names {
		if in.includes(name) {
			fmt.Fprintf(hash, "%q %s\n", name, files.hashes[name])
		}
	}
	for _, name := range in.Files {
		fmt.Fprintf(hash, "%q %s %t\n", name, files.hashes[name], files.entries[name] != nil)
	}
	for _, dir := range in.Listed {
		fmt.Fprintf(hash, "%q %q\n", dir, files.entries[dir])
	}
	if in.Scope == scopeAll {
		fmt.Fprintln(hash, files.commit)
	}
	for _, program := range in.Installed {
		describe(hash, program)
		if first, err := exec.LookPath(filepath.Base(program)); err == nil {
			describe(hash, first) // PATH may now select another one
		}
	}
	if len(in.Installed) > 0 {
		describe(hash, "/var/lib/dpkg/status") // stands for their libraries, such as Python's clients
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// describe writes what identifies the version of an installed file.
func describe(to io.Writer, name string) {
	if info, err := os.Stat(name); err == nil {
		fmt.Fprintf(to, "%q %d %d\n", name, info.Size(), info.ModTime().UnixNano())
	}
}
