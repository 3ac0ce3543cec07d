package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// testPackage is a package that has tests.
type testPackage struct {
	importPath, dir string
	// built has the inputs of its test binary, and binary the path of that once it is linked.
	built  inputs
	binary string
}

// listTests returns the packages that match the patterns and have tests, in the order of the patterns.
func listTests(ctx context.Context, files *checkout, buildFlags, patterns []string) ([]*testPackage, error) {
	command := []string{"go", "list", "-deps", "-test", "-json=ImportPath,Dir,Deps,EmbedFiles,Match"}
	text, err := output(ctx, "", slices.Concat(command, buildFlags, patterns)...)
	if err != nil {
		return nil, err
	}
	type listed struct {
		ImportPath, Dir         string
		Deps, EmbedFiles, Match []string
	}
	all := map[string]listed{}
	var matched []listed
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var p listed
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		all[p.ImportPath] = p
		if len(p.Match) > 0 {
			matched = append(matched, p)
		}
	}
	slices.SortStableFunc(matched, func(a, b listed) int {
		return slices.Index(patterns, a.Match[0]) - slices.Index(patterns, b.Match[0])
	})
	var packages []*testPackage
	for _, p := range matched {
		binary, hasTests := all[p.ImportPath+".test"]
		if !hasTests {
			continue
		}
		var built inputs
		built.Tested, _ = files.name(p.Dir)
		for _, dependency := range binary.Deps {
			if dir, inside := files.name(all[dependency].Dir); inside {
				built.Linked = append(built.Linked, dir)
				for _, embedded := range all[dependency].EmbedFiles {
					// A new file beside this one may match the same pattern.
					name := path.Join(dir, embedded)
					built.Files = append(built.Files, name)
					built.Listed = append(built.Listed, path.Dir(name))
				}
			}
		}
		packages = append(packages, &testPackage{importPath: p.ImportPath, dir: p.Dir, built: built})
	}
	return packages, nil
}

// link builds the test binaries below dir.
func link(ctx context.Context, dir string, buildFlags []string, packages []*testPackage, out io.Writer) error {
	// The go command names a binary after the last element of its package, so equal names need separate calls.
	var calls [][]string
	count := map[string]int{}
	for _, p := range packages {
		base := path.Base(p.importPath)
		call := count[base]
		count[base]++
		if call == len(calls) {
			calls = append(calls, nil)
		}
		calls[call] = append(calls[call], p.importPath)
		p.binary = filepath.Join(dir, fmt.Sprint(call), base+".test")
	}
	for i, paths := range calls {
		to := filepath.Join(dir, fmt.Sprint(i)) + "/"
		args := slices.Concat([]string{"test", "-c", "-vet=off", "-o", to}, buildFlags, paths)
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Stdout, cmd.Stderr = out, out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("build the tests: %w", err)
		}
	}
	return nil
}
