package benchmarks_test

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// The layout of the chart, in pixels.
const (
	chartWidth  = 880
	chartMargin = 16
	chartTop    = 72  // the title and the labels of the axis are above this
	namesRight  = 490 // the right edge of the peers' names
	barsLeft    = 545 // leaves room for the label of the longest bar
	barsRight   = 830
	lineHeight  = 17
	rowGap      = 10
)

// chartStyle has the colors of both themes. The chart has its own background, because the theme of a page
// can differ from that of the browser. Blue and orange are distinct for color-blind readers too.
const chartStyle = `<style>
text { font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 15px; font-weight: 600 }
.note { font-size: 12px; fill: #59636e }
.end { text-anchor: end }
.middle { text-anchor: middle }
.background { fill: #ffffff }
.grid { stroke: #d1d9e0 }
.axis { stroke: #59636e }
.win { fill: #0969da }
.loss { fill: #d4600a }
@media (prefers-color-scheme: dark) {
text { fill: #f0f6fc }
.note { fill: #9198a1 }
.background { fill: #0d1117 }
.grid { stroke: #3d444d }
.axis { stroke: #9198a1 }
.win { fill: #4493f8 }
.loss { fill: #f0883e }
}
</style>
`

// chart draws a table as SVG. Each ratio is a bar that starts at 1, on a logarithmic axis.
func chart(t table) string {
	least := 0.25
	most := 4.0
	height := chartTop
	for _, r := range t.rows {
		height += max(len(r.ratios), 1)*lineHeight + rowGap
		for _, x := range r.ratios {
			least = min(least, x.value)
			most = max(most, x.value)
		}
	}
	position := func(value float64) int {
		return barsLeft + int(math.Round((barsRight-barsLeft)*math.Log(value/least)/math.Log(most/least)))
	}
	one := position(1)

	var svg strings.Builder
	text := func(class string, x, y int, s string) {
		fmt.Fprintf(&svg, "<text class=%q x=\"%d\" y=\"%d\">%s</text>\n", class, x, y, html.EscapeString(s))
	}
	line := func(class string, x1, y1, x2, y2 int) {
		fmt.Fprintf(&svg, "<path class=%q d=\"M%d %dL%d %d\"/>\n", class, x1, y1, x2, y2)
	}
	fmt.Fprintf(&svg, "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"%d\" height=\"%d\" viewBox=\"0 0 %[1]d %[2]d\">\n%s", chartWidth, height+rowGap, chartStyle)
	svg.WriteString("<rect class=\"background\" width=\"100%\" height=\"100%\" rx=\"6\"/>\n")
	text("title", chartMargin, 30, "The peer's time divided by Zorilla's")
	text("note", chartMargin, chartTop-24, "logarithmic scale")
	text("note end", one-8, chartTop-24, "← the peer is faster")
	text("note", one+8, chartTop-24, "Zorilla is faster →")
	for _, tick := range []float64{0.01, 0.1, 1, 10, 100} {
		if tick >= least && tick <= most {
			text("note middle", position(tick), chartTop-6, fmt.Sprint(tick, "×"))
		}
	}
	y := chartTop
	for _, r := range t.rows {
		line("grid", chartMargin, y, chartWidth-chartMargin, y)
		y += rowGap / 2
		baseline := lineHeight - 4
		text("work", chartMargin, y+baseline, strings.ReplaceAll(r.work, "`", ""))
		for i, x := range r.ratios {
			top := y + i*lineHeight
			end := position(x.value)
			text("end", namesRight, top+baseline, x.peer)
			class := "win"
			if x.value < 1 {
				class = "loss"
				text("note end", end-4, top+baseline, x.String())
			} else {
				text("note", end+4, top+baseline, x.String())
			}
			fmt.Fprintf(&svg, "<rect class=%q x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\"/>\n", class, min(one, end), top+3, max(end-one, one-end), lineHeight-5)
		}
		y += max(len(r.ratios), 1)*lineHeight + rowGap/2
	}
	line("axis", one, chartTop, one, height)
	svg.WriteString("</svg>\n")
	return svg.String()
}
