package main

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// writeManPages writes one page per program and subcommand into dir.
func writeManPages(dir string, programs []command) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	for _, program := range programs {
		root := program.cobra()
		root.DisableAutoGenTag = true
		if err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Holdfast", Manual: "Holdfast Manual"}, dir); err != nil {
			return err
		}
	}
	return nil
}

// cobra rebuilds the command tree for cobra/doc, which skips commands that cannot run.
func (c command) cobra() *cobra.Command {
	cmd := &cobra.Command{Use: c.Use, Short: c.Summary, Long: c.Text, Run: func(*cobra.Command, []string) {}}
	for _, f := range c.Flags {
		if f.Type == "bool" {
			cmd.Flags().BoolP(f.Name, f.Shorthand, f.Default == "true", escape(f.Usage))
		} else {
			cmd.Flags().StringP(f.Name, f.Shorthand, f.Default, escape(f.Usage+choices(f.Type)))
		}
	}
	for _, sub := range c.Commands {
		if name, _, _ := strings.Cut(sub.Use, " "); name != "help" { // cobra adds its own
			cmd.AddCommand(sub.cobra())
		}
	}
	return cmd
}
