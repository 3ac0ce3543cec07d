package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/holdfastdb/holdfast/services/config"
)

// marker precedes the generated part of the page, which extends to the end of the file.
const marker = "<!-- `make docs` generates the rest of this page from the programs' flags. -->\n"

func updateReference(path string, programs []command) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := withReference(string(old), programs)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, []byte(page), 0o600)
}

// withReference returns page with one table of flags per program after the marker.
func withReference(page string, programs []command) (string, error) {
	written, _, found := strings.Cut(page, marker)
	if !found {
		return "", fmt.Errorf("the line %q is missing", marker)
	}
	var b strings.Builder
	b.WriteString(written + marker)
	for _, program := range programs {
		fmt.Fprintf(&b, "\n### %s\n\n| Flag | Variable | Default | Description |\n| --- | --- | --- | --- |\n", program.Use)
		for _, f := range program.Flags {
			if f.Name == "help" || f.Name == "version" { // not settings
				continue
			}
			value := ""
			if f.Default != "" {
				value = "`" + f.Default + "`"
			}
			usage := strings.ReplaceAll(escape(f.Usage+choices(f.Type)), "|", `\|`)
			fmt.Fprintf(&b, "| `--%s` | `%s` | %s | %s |\n", f.Name, config.EnvName(f.Name), value, usage)
		}
	}
	return b.String(), nil
}

// choices returns a sentence that lists the values of a config.Choice, and "" for other types.
func choices(flagType string) string {
	if !strings.Contains(flagType, "|") || strings.Contains(flagType, "=") {
		return ""
	}
	return " Values: " + strings.ReplaceAll(flagType, "|", ", ") + "."
}

// escape makes help text literal in Markdown.
func escape(text string) string {
	return strings.NewReplacer("<", `\<`, "*", `\*`, "\n", " ").Replace(text)
}
