package main

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// table is a Markdown table whose cells are figures.
type table struct {
	head       string // the titles of the columns, separated by " | "
	lines      []line
	ratiosOnly bool
	kept       bool // the page keeps the table that it has

	// The README's list of etcd's wins uses these.
	subject   string  // precedes each label, if the labels do not say what is measured
	variation float64 // replaces usualVariation, unless it is 0
}

// needs reports whether the table shows a result of the part.
func (t table) needs(p part) bool {
	rows := regexp.MustCompile("^(?:" + p.rows + ")$")
	return slices.ContainsFunc(t.lines, func(l line) bool {
		return slices.ContainsFunc(l.cells, func(c cell) bool { return rows.MatchString(c.value.row) })
	})
}

// line is one line of a table. Columns beyond its cells stay empty.
type line struct {
	label string
	unit  string
	cells []cell
}

// cell shows a value, and its ratio to base if that is set.
type cell struct{ value, base series }

// block matches a generated table in a page, and captures its name.
var block = regexp.MustCompile(`(?s)<!-- make figures: (\S+) -->\n.*?<!-- end -->`)

// rewrite replaces the generated tables of a page. After an error, the page is unchanged.
func rewrite(path string, all map[string]table, measured results) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page := string(data)
	for _, match := range block.FindAllStringSubmatch(page, -1) {
		name := match[1]
		t, ok := all[name]
		if !ok {
			return fmt.Errorf("unknown table %q", name)
		}
		if t.kept {
			continue
		}
		text, err := t.render(measured)
		if err != nil {
			return err
		}
		page = strings.Replace(page, match[0], "<!-- make figures: "+name+" -->\n"+text+"<!-- end -->", 1)
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

func (t table) render(measured results) (string, error) {
	columns := strings.Count(t.head, "|")
	var out strings.Builder
	fmt.Fprintf(&out, "| %s |\n| --- |%s\n", t.head, strings.Repeat(" --- |", columns))
	for _, l := range t.lines {
		fmt.Fprintf(&out, "| %s |", l.label)
		for _, c := range l.cells {
			text, err := t.renderCell(c, l.unit, measured)
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&out, " %s |", text)
		}
		fmt.Fprintln(&out, strings.Repeat(" |", columns-len(l.cells)))
	}
	return out.String(), nil
}

func (t table) renderCell(c cell, unit string, measured results) (string, error) {
	value, err := measured.median(c.value)
	if err != nil {
		return "", err
	}
	text := number(value) + unit
	if c.base == (series{}) {
		return text, nil
	}
	base, err := measured.median(c.base)
	if err != nil {
		return "", err
	}
	ratio := math.Round(100*value/base) / 100
	worse := ratio > 1
	if c.value.field == rate {
		worse = ratio < 1
	}
	shown := fmt.Sprintf("%.2fx", ratio)
	if worse && c.base.system == etcd {
		shown = "**" + shown + "**"
	}
	if t.ratiosOnly {
		return shown, nil
	}
	return text + " (" + shown + ")", nil
}

// number formats a value with at most three significant digits, and commas between thousands.
func number(value float64) string {
	switch {
	case value < 9.95:
		return fmt.Sprintf("%.1f", value)
	case value < 999.5:
		return fmt.Sprintf("%.0f", value)
	}
	step := math.Pow(10, math.Floor(math.Log10(value))-2)
	text := strconv.Itoa(int(math.Round(value/step) * step))
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
