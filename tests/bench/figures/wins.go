package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The forms of Holdfast, as the README's list names them.
const (
	standaloneForm = "Standalone members"
	splitForm      = "The split system, with or without Compose"
)

// win is a measure in which etcd is better than a form of Holdfast.
type win struct {
	form    string
	section string // the heading above its table
	measure string
	ratio   float64 // Holdfast's value divided by etcd's; below 1 for a rate
}

// factor returns how many times better etcd is.
func (w win) factor() float64 { return max(w.ratio, 1/w.ratio) }

var (
	// boldRatio matches a ratio that renderCell has marked as better for etcd.
	boldRatio = regexp.MustCompile(`\*\*(\d+\.\d+)x\*\*`)
	// splitName matches the name of a table, or the title of a column, that shows the split system.
	splitName   = regexp.MustCompile(`(?i)` + split + `|` + compose)
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
	// capital matches the start of a label, unless that is an abbreviation.
	capital = regexp.MustCompile(`^\p{Lu}\p{Ll}`)
)

// writeWins replaces the README's list of etcd's wins. It takes them from the page's tables and not
// from the results, so the list is complete even if only some parts have been measured again.
func writeWins(readmePath, pagePath string, all map[string]table) error {
	readme, err := os.ReadFile(readmePath)
	if err != nil {
		return err
	}
	page, err := os.ReadFile(pagePath)
	if err != nil {
		return err
	}
	old := block.FindString(string(readme))
	if old == "" {
		return errors.New("the README has no place for etcd's wins")
	}
	list := "<!-- make figures: etcd-wins -->\n" + renderWins(winsOnPage(string(page), all)) + "<!-- end -->"
	return os.WriteFile(readmePath, []byte(strings.Replace(string(readme), old, list, 1)), 0o644)
}

// winsOnPage returns a win for each cell in which etcd leads by more than the variation between runs.
func winsOnPage(page string, all map[string]table) (wins []win) {
	for _, at := range block.FindAllStringSubmatchIndex(page, -1) {
		name := page[at[2]:at[3]]
		section := ""
		for _, match := range heading.FindAllStringSubmatch(page[:at[0]], -1) {
			section = match[1]
		}
		rows := strings.Split(page[at[0]:at[1]], "\n")
		titles := strings.Split(rows[1], "|")
		for _, row := range rows[2:] {
			cells := strings.Split(row, "|")
			for column, text := range cells {
				match := boldRatio.FindStringSubmatch(text)
				if match == nil {
					continue
				}
				label := capital.ReplaceAllStringFunc(strings.TrimSpace(cells[1]), strings.ToLower)
				w := win{form: standaloneForm, section: section, measure: all[name].subject + label}
				w.ratio, _ = strconv.ParseFloat(match[1], 64) // the pattern matches only numbers
				if splitName.MatchString(name) || splitName.MatchString(titles[column]) {
					w.form = splitForm
				}
				if w.factor() > cmp.Or(all[name].variation, usualVariation) {
					wins = append(wins, w)
				}
			}
		}
	}
	return wins
}

// renderWins returns a Markdown list for each form of Holdfast, with an item for each section of the page.
func renderWins(wins []win) string {
	var lists []string
	for _, form := range []string{standaloneForm, splitForm} {
		var sections []string
		bySection := map[string][]win{}
		for _, w := range wins {
			if w.form != form {
				continue
			}
			if bySection[w.section] == nil {
				sections = append(sections, w.section)
			}
			bySection[w.section] = append(bySection[w.section], w)
		}
		var items strings.Builder
		for _, section := range sections {
			anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(section), ""), " ", "-")
			measures := worstOfEach(bySection[section])
			fmt.Fprintf(&items, "- [%s](%s#%s): %s\n", section, performancePage, anchor, measures)
		}
		if len(sections) > 0 {
			lists = append(lists, form+":\n\n"+items.String())
		}
	}
	return strings.Join(lists, "\n")
}

// worstOfEach names each measure once with its worst ratio, and etcd's largest lead first.
func worstOfEach(wins []win) string {
	slices.SortStableFunc(wins, func(a, b win) int { return cmp.Compare(b.factor(), a.factor()) })
	var texts []string
	named := map[string]bool{}
	for _, w := range wins {
		if named[w.measure] {
			continue
		}
		named[w.measure] = true
		ratio := number(w.ratio)
		if w.ratio < 1 {
			ratio = fmt.Sprintf("%.2f", w.ratio)
		}
		texts = append(texts, w.measure+" "+ratio+"x")
	}
	return strings.Join(texts, "; ")
}
