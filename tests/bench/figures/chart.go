package main

import (
	"fmt"
	"html"
	"os"
	"strings"
)

// panel is one column of the chart. Each of its lines has two cells: etcd's figure and a standalone member's.
type panel struct {
	title, subtitle string
	lines           []line
}

func linesOf(panels []panel) (lines []line) {
	for _, p := range panels {
		lines = append(lines, p.lines...)
	}
	return lines
}

// The chart's geometry, in pixels.
const (
	margin      = 16
	panelWidth  = 270
	panelTop    = 82
	nameWidth   = 58
	barWidthMax = 135
	barHeight   = 18
	lineHeight  = 70
)

// writeChart writes an SVG with a pair of bars for each line. After an error, the file is unchanged.
func writeChart(path string, panels []panel, measured results) error {
	var body picture
	height := 0
	for i, p := range panels {
		if err := body.panel(margin+i*panelWidth, p, measured); err != nil {
			return err
		}
		height = max(height, panelTop+len(p.lines)*lineHeight-margin)
	}
	const frame = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="13">
<rect width="100%%" height="100%%" fill="white"/>
%s</svg>
`
	return os.WriteFile(path, fmt.Appendf(nil, frame, margin+len(panels)*panelWidth, height, body.String()), 0o644)
}

// picture collects the elements of an SVG.
type picture struct{ strings.Builder }

func (s *picture) panel(x int, p panel, measured results) error {
	direction := "Shorter is better"
	if p.lines[0].cells[0].value.field == rate {
		direction = "Longer is better"
	}
	s.text(x, 22, "bold", p.title)
	s.text(x, 39, "normal", p.subtitle)
	s.text(x, 56, "bold", direction)
	for i, l := range p.lines {
		if err := s.pair(x, panelTop+i*lineHeight, l, measured); err != nil {
			return err
		}
	}
	return nil
}

// pair draws the label of a line and its two bars. Both start at zero, and the longer one has the full width.
func (s *picture) pair(x, y int, l line, measured results) error {
	theirs, err := measured.median(l.cells[0].value)
	if err != nil {
		return err
	}
	ours, err := measured.median(l.cells[1].value)
	if err != nil {
		return err
	}
	bar := func(top int, name, colour string, value float64) {
		width := int(value / max(theirs, ours) * barWidthMax)
		s.text(x, top+barHeight-5, "normal", name)
		fmt.Fprintf(s, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n",
			x+nameWidth, top, width, barHeight-2, colour)
		s.text(x+nameWidth+width+5, top+barHeight-5, "normal", number(value)+l.unit)
	}
	s.text(x, y, "normal", l.label)
	bar(y+6, "etcd", "#8c959f", theirs)
	bar(y+6+barHeight, "Holdfast", "#0969da", ours)
	return nil
}

func (s *picture) text(x, y int, weight, content string) {
	fmt.Fprintf(s, `<text x="%d" y="%d" font-weight="%s">%s</text>`+"\n", x, y, weight, html.EscapeString(content))
}
