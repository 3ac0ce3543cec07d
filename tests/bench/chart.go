package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// The chart's geometry, in pixels.
const (
	chartWidth  = 720
	chartLeft   = 130
	chartTop    = 60
	chartBarMax = 430
	barHeight   = 18
	rowGap      = 14
)

// chart returns an SVG of each system's median CPU time per operation, relative to etcd's in the same
// row. Rows without etcd and builds of -against are left out.
func chart(results []result) string {
	colors := map[string]string{etcd: "#8c959f", standalone: "#0969da", split: "#1a7f37", compose: "#8250df"}
	median := func(results []result) float64 {
		var cpu []float64
		for _, r := range results {
			cpu = append(cpu, r.CPUUsPerOp)
		}
		return spreadOf(cpu).median
	}
	groups := slices.DeleteFunc(grouped(results), func(g group) bool {
		return colors[g.system] == "" || len(resultsOf(results, g.row, etcd)) == 0
	})
	ratio := func(g group) float64 { return median(g.results) / median(resultsOf(results, g.row, etcd)) }
	longest := 1.0
	for _, g := range groups {
		longest = max(longest, ratio(g))
	}
	var body strings.Builder
	text := func(x, y int, anchor, content string) {
		fmt.Fprintf(&body, `<text x="%d" y="%d" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(content))
	}
	text(chartLeft, chartTop/2, "start", "Server CPU time per operation, relative to etcd (shorter is better)")
	y := chartTop - rowGap
	for i, g := range groups {
		if i == 0 || groups[i-1].row != g.row {
			y += rowGap
			text(chartLeft-10, y+barHeight-5, "end", g.row)
		}
		width := int(ratio(g) / longest * chartBarMax)
		fmt.Fprintf(&body, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`+"\n", chartLeft, y, width, barHeight-2, colors[g.system])
		text(chartLeft+width+6, y+barHeight-5, "start", fmt.Sprintf("%s %.2fx", g.system, ratio(g)))
		y += barHeight
	}
	return svg(y+rowGap, body.String())
}

// svg returns a picture of the elements on a white background.
func svg(height int, elements string) string {
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="13">`+"\n"+
		`<rect width="100%%" height="100%%" fill="white"/>`+"\n%s</svg>\n", chartWidth, height, elements)
}
