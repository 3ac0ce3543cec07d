package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// checkout has the contents of all files that git does not ignore, at one moment. Names are relative to root, with
// slashes.
type checkout struct {
	root string
	// commit identifies the files of the last commit, which a test sees if it clones the repository.
	commit string
	names  []string // sorted
	hashes map[string]string
	// entries has the names in each directory, sorted.
	entries map[string][]string
}

func readCheckout(ctx context.Context) (*checkout, error) {
	found, err := output(ctx, "", "git", "rev-parse", "--show-toplevel", "HEAD^{tree}")
	if err != nil {
		return nil, err
	}
	root, commit, _ := strings.Cut(strings.TrimSpace(found), "\n")
	listed, err := output(ctx, root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	c := &checkout{root: root, commit: commit, hashes: map[string]string{}, entries: map[string][]string{}}
	for name := range strings.SplitSeq(strings.TrimSuffix(listed, "\x00"), "\x00") {
		hash, err := hashFile(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, but still in git's index
		} else if err != nil {
			return nil, err
		}
		c.hashes[name] = hash
	}
	c.names = slices.Sorted(maps.Keys(c.hashes))
	for _, name := range c.names {
		for ; name != "."; name = path.Dir(name) {
			if dir := path.Dir(name); !slices.Contains(c.entries[dir], name) {
				c.entries[dir] = append(c.entries[dir], name)
			}
		}
	}
	return c, nil
}

// hashFile covers the contents of a file, and whether it is executable.
func hashFile(name string) (string, error) {
	info, err := os.Stat(name)
	if err != nil || info.IsDir() {
		return "", err
	}
	content, err := os.ReadFile(name)
	return fmt.Sprintf("%x %t", sha256.Sum256(content), isProgram(info)), err
}

func isProgram(info fs.FileInfo) bool { return info.Mode().IsRegular() && info.Mode()&0o100 != 0 }

// name returns the name of an absolute path, or false if the path is outside the checkout.
func (c *checkout) name(absolute string) (string, bool) {
	relative, err := filepath.Rel(c.root, absolute)
	return filepath.ToSlash(relative), err == nil && filepath.IsLocal(relative)
}
