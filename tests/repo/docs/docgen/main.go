// Command docgen generates documentation from the commands and flags that the built programs report.
// It implements `make docs` and `make man`.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// command mirrors the output of a program's hidden __describe command; see services/process.
type command struct {
	Use, Summary, Text string
	Flags              []struct{ Name, Shorthand, Type, Default, Usage string }
	Commands           []command
}

func programNames(prefix string) []string {
	return []string{"holdfast", prefix + "consensus-node", prefix + "proxy", prefix + "watch-hub", prefix + "lease-service"}
}

func main() {
	bin := flag.String("bin", "bin", "Directory that contains the programs.")
	prefix := flag.String("prefix", "", "Prefix of the services' file names.")
	page := flag.String("reference", "", "Markdown file whose flag reference is replaced.")
	man := flag.String("man", "", "Directory to write man pages to.")
	flag.Parse()
	if err := run(context.Background(), *bin, *prefix, *page, *man); err != nil {
		fmt.Fprintln(os.Stderr, "docgen:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin, prefix, page, man string) error {
	if page == "" && man == "" {
		return errors.New("-reference or -man is required")
	}
	programs, err := describe(ctx, bin, programNames(prefix))
	if err == nil && page != "" {
		err = updateReference(page, programs)
	}
	if err == nil && man != "" {
		err = writeManPages(man, programs)
	}
	return err
}

// describe asks each program in the directory bin for its commands and flags.
func describe(ctx context.Context, bin string, names []string) ([]command, error) {
	programs := make([]command, len(names))
	for i, name := range names {
		out, err := exec.CommandContext(ctx, filepath.Join(bin, name), "__describe").Output()
		if err == nil {
			err = json.Unmarshal(out, &programs[i])
		}
		if err != nil {
			return nil, fmt.Errorf("describe %s (run make build first): %w", name, err)
		}
	}
	return programs, nil
}
