package main

import (
	"fmt"
	"strings"
)

// scalingChart returns an SVG with one panel for each kind of work, which shows the median throughput by
// the number of proxies. It returns "" if the results have no scaling row with one proxy.
func scalingChart(results []result) string {
	const panelWidth, columnWidth, columnMax, baseline, height = chartWidth / 3, 50, 130, 210, 255
	var body strings.Builder
	text := func(x, y int, format string, args ...any) {
		fmt.Fprintf(&body, `<text x="%d" y="%d" text-anchor="middle">%s</text>`+"\n", x, y, fmt.Sprintf(format, args...))
	}
	panels := []struct{ work, title string }{
		{"events", "Watch events"}, {"keepalives", "Keepalives"}, {"lists", "Equal lists"},
	}
	highest := 8.0 // linear growth fills the panel
	for _, panel := range panels {
		for _, proxies := range proxyCounts() {
			highest = max(highest, scalingFactor(results, panel.work, proxies))
		}
	}
	for i, panel := range panels {
		if scalingFactor(results, panel.work, 1) == 0 {
			continue
		}
		middle := i*panelWidth + panelWidth/2
		text(middle, 48, "%s", panel.title)
		text(middle, baseline+35, "proxies")
		for column, proxies := range proxyCounts() {
			factor := scalingFactor(results, panel.work, proxies)
			if factor == 0 {
				continue
			}
			x := middle + (2*column-3)*columnWidth/2
			top := baseline - int(factor/highest*columnMax)
			fmt.Fprintf(&body, `<rect x="%d" y="%d" width="36" height="%d" fill="#1a7f37"/>`+"\n", x-18, top, baseline-top)
			text(x, top-5, "%.1fx", factor)
			text(x, baseline+17, "%d", proxies)
		}
	}
	if body.Len() == 0 {
		return ""
	}
	text(chartWidth/2, 22, "Throughput relative to one proxy, with each proxy limited to %d%% of a CPU", proxyCPUPercent)
	return svg(height, body.String())
}

// scalingFactor returns the throughput relative to that of one proxy, or 0 if either has no results.
func scalingFactor(results []result, work string, proxies int) float64 {
	one := medianRate(results, scalingName(work, 1))
	if one == 0 {
		return 0
	}
	return medianRate(results, scalingName(work, proxies)) / one
}

// medianRate returns the split system's median throughput in a row, or 0 if it has no results.
func medianRate(results []result, row string) float64 {
	var rates []float64
	for _, r := range resultsOf(results, row, split) {
		rates = append(rates, r.OpsPerS)
	}
	if len(rates) == 0 {
		return 0
	}
	return spreadOf(rates).median
}
