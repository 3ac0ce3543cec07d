package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// passes remembers which steps have passed on this machine, for all checkouts. Each step has a directory, with the
// inputs of its latest pass and an empty file for each digest with which it has passed.
type passes struct {
	dir string
	// files is the checkout as it was before any step ran.
	files *checkout
	// settings is what all steps depend on: the toolchain, the user and the environment.
	settings string
	// ignored means that no earlier pass counts.
	ignored bool
}

const inputsFile = "inputs.json"

func openPasses(ctx context.Context, files *checkout, ignored bool) (*passes, error) {
	cache := os.Getenv("XDG_CACHE_HOME")
	if cache == "" {
		cache = filepath.Join(os.Getenv("HOME"), ".cache") // also on macOS, as for the tools
	}
	toolchain, err := output(ctx, "", "go", "env",
		"GOVERSION", "GOOS", "GOARCH", "GOFLAGS", "GOEXPERIMENT", "GODEBUG", "CGO_ENABLED")
	if err != nil {
		return nil, err
	}
	environment := slices.DeleteFunc(os.Environ(), func(variable string) bool { return !affectsTests(variable) })
	slices.Sort(environment)
	settings := fmt.Sprintln(toolchain, os.Getuid(), environment)
	return &passes{
		dir: filepath.Join(cache, "holdfast", "passes"), files: files,
		settings: strings.ReplaceAll(settings, files.root, ""), ignored: ignored,
	}, nil
}

// affectsTests reports whether the tests or the programs take a setting from a NAME=value.
func affectsTests(variable string) bool {
	prefixes := []string{"HOLDFAST_", "ETCD", "TESTS_", "CI=", "GORACE=", "GOMAXPROCS=", "DOCKER_HOST="}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
}

func (p *passes) dirOf(key string) string {
	return filepath.Join(p.dir, fmt.Sprintf("%x", sha256.Sum256([]byte(p.settings+key))))
}

// marker returns the file that exists if the step has passed with its current inputs, or false if they are unknown.
func (p *passes) marker(key string) (string, bool) {
	var read inputs
	text, err := os.ReadFile(filepath.Join(p.dirOf(key), inputsFile))
	if err != nil || json.Unmarshal(text, &read) != nil {
		return "", false
	}
	return filepath.Join(p.dirOf(key), read.digest(p.files)), true
}

// has reports whether the step has passed with its current inputs.
func (p *passes) has(key string) bool {
	marker, known := p.marker(key)
	if p.ignored || !known {
		return false
	}
	_, err := os.Stat(marker)
	return err == nil
}

// update records the result of a step. A failure withdraws an earlier pass with the same inputs. A pass does not count
// if an input has changed meanwhile, because the step may have seen either version.
func (p *passes) update(ctx context.Context, key string, read inputs, passed bool) error {
	if marker, known := p.marker(key); known && !passed {
		if err := os.Remove(marker); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if !passed {
		return nil
	}
	now, err := readCheckout(ctx)
	if err != nil {
		return err
	}
	read.normalize()
	digest := read.digest(p.files)
	if read.digest(now) != digest {
		return nil
	}
	text, err := json.Marshal(read)
	if err != nil {
		return err
	}
	dir := p.dirOf(key)
	return errors.Join(
		os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, inputsFile), text, 0o644),
		os.WriteFile(filepath.Join(dir, digest), nil, 0o644),
	)
}
