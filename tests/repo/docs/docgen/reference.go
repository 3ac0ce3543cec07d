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

// withReference returns page with a current table of commands, and one table of flags per program after the marker.
// A flag that is the same as in an earlier program is only named.
func withReference(page string, programs []command) (string, error) {
	written, _, found := strings.Cut(page, marker)
	if !found {
		return "", fmt.Errorf("the line %q is missing", marker)
	}
	var b strings.Builder
	b.WriteString(written + marker + "\n## Commands\n\n" + commands(programs))
	describedUnder := map[flagRow]string{} // the program whose table has the row
	for _, program := range programs {
		var own []string
		shared := map[string][]string{}
		for _, row := range flagRows(program) {
			if earlier, described := describedUnder[row]; described {
				shared[earlier] = append(shared[earlier], row.name)
			} else {
				describedUnder[row] = program.Use
				own = append(own, "| "+row.name+" | "+row.cells+" |\n")
			}
		}
		fmt.Fprintf(&b, "\n## %s\n\n| Flag | Variable | Default | Description |\n| --- | --- | --- | --- |\n", program.Use)
		b.WriteString(strings.Join(own, ""))
		for _, earlier := range programs {
			if names := strings.Join(shared[earlier.Use], ", "); names != "" {
				fmt.Fprintf(&b, "\nIt also has these flags of [%[1]s](#%[1]s): %s.\n", earlier.Use, names)
			}
		}
	}
	return b.String(), nil
}

// flagRow is a flag's name and the other cells of its row, in Markdown.
type flagRow struct{ name, cells string }

func flagRows(program command) (rows []flagRow) {
	for _, f := range program.Flags {
		if f.Name == "help" || f.Name == "help-all" || f.Name == "version" { // not settings
			continue
		}
		value := ""
		if f.Default != "" {
			value = "`" + f.Default + "`"
		}
		usage := strings.ReplaceAll(escape(f.Usage+choices(f.Type)), "|", `\|`)
		cells := fmt.Sprintf("`%s` | %s | %s", config.EnvName(f.Name), value, usage)
		rows = append(rows, flagRow{name: "`--" + f.Name + "`", cells: cells})
	}
	return rows
}

// commands returns the table of all runnable commands.
func commands(programs []command) string {
	var listed []command
	in := map[string][]string{}
	var visit func(program, prefix string, c command)
	visit = func(program, prefix string, c command) {
		for _, sub := range c.Commands {
			if sub.Use = prefix + sub.Use; len(sub.Commands) > 0 {
				visit(program, sub.Use+" ", sub)
			} else if in[sub.Use] = append(in[sub.Use], "`"+program+"`"); len(in[sub.Use]) == 1 {
				listed = append(listed, sub)
			}
		}
	}
	for _, program := range programs {
		visit(program.Use, "", program)
	}
	rows := []string{"| Command | Programs | Purpose |\n| --- | --- | --- |\n"}
	for _, c := range listed {
		where := strings.Join(in[c.Use], ", ")
		if len(in[c.Use]) == len(programs) {
			where = "All"
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", c.Use, where, escape(c.Summary)))
	}
	return strings.Join(rows, "")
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
