// Command figures runs the benchmark rows that the manual cites, and writes their tables and charts into the
// manual and the README. `make figures` runs it in the repository's root. With -only=none it measures
// nothing, and still updates the README's list of etcd's wins from the manual's tables.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/services/base/version"
)

const performancePage = "docs/performance.md"

func main() {
	only := flag.String("only", "", "comma-separated parts to measure again, or none; the others keep their results")
	flag.Parse()
	if err := run(context.Background(), *only); err != nil {
		fmt.Fprintln(os.Stderr, "figures:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, only string) error {
	chosen, err := choose(only)
	if err != nil {
		return err
	}
	// Each version has its own directory, so that no table can mix two versions.
	dir := filepath.Join("bin", "figures", version.Holdfast)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, p := range chosen {
		if err := p.measure(ctx, dir); err != nil {
			return fmt.Errorf("measure %s: %w", p.name, err)
		}
	}
	measured, all := results{}, tables()
	all["chart"] = table{lines: linesOf(comparison())} // no page has this table; it is kept if a part is missing
	for _, p := range parts() {
		switch err := measured.read(p.file(dir)); {
		case errors.Is(err, fs.ErrNotExist):
			fmt.Printf("figures: the tables of %s are unchanged, because this version has not measured it\n", p.name)
			for name, t := range all {
				t.kept = t.kept || t.needs(p)
				all[name] = t
			}
		case err != nil:
			return err
		}
	}
	if err := rewrite(performancePage, all, measured); err != nil {
		return fmt.Errorf("%s: %w", performancePage, err)
	}
	if err := writeWins("README.md", performancePage, all); err != nil {
		return err
	}
	if all["chart"].kept {
		return nil
	}
	return writeChart("docs/images/comparison.svg", comparison(), measured)
}

// part is one run of the benchmark program.
type part struct {
	name  string
	rows  string // the value of -row
	flags string
}

// choose returns the parts that -only names.
func choose(only string) ([]part, error) {
	all := parts()
	switch only {
	case "":
		return all, nil
	case "none":
		return nil, nil
	}
	var names []string
	for _, p := range all {
		names = append(names, p.name)
	}
	var chosen []part
	for name := range strings.SplitSeq(only, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown part %q; the parts are %s", name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func (p part) file(dir string) string { return filepath.Join(dir, p.name+".jsonl") }

// measure replaces the part's results in dir. If the benchmark fails, the earlier results remain.
func (p part) measure(ctx context.Context, dir string) error {
	partial := p.file(dir) + ".partial"
	if err := os.WriteFile(partial, nil, 0o644); err != nil {
		return err
	}
	args := append([]string{"-out=" + partial, "-row=" + p.rows}, strings.Fields(p.flags)...)
	bench := exec.CommandContext(ctx, "bin/bench", args...)
	bench.Stdout = os.Stdout
	bench.Stderr = os.Stderr
	began := time.Now()
	if err := bench.Run(); err != nil {
		return err
	}
	fmt.Printf("figures: %s took %s\n", p.name, time.Since(began).Round(time.Second))
	return os.Rename(partial, p.file(dir))
}
