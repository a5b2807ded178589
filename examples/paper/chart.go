package paper

import (
	"fmt"
	"math"
	"strings"
)

// nodesSVG returns a chart of the number of nodes over time.
func (f *Figures) nodesSVG() string {
	const width, height = 600, 300 // the size of the plot area
	seconds := max(1, f.Seconds*1.03)
	nodes := 1.0
	for _, s := range f.NodesOverTime {
		nodes = max(nodes, float64(s.Nodes)*1.1)
	}
	x := func(s float64) float64 { return s / seconds * width }
	y := func(n float64) float64 { return height - n/nodes*height }

	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="-60 -40 680 390" font-family="sans-serif" font-size="12" text-anchor="middle">`)
	line(`<rect x="-60" y="-40" width="680" height="390" fill="white"/>`)
	line(`<text x="300" y="-15" font-size="14">Experiment %d: efficiency %.1f %% (in the paper %.0f %%)</text>`, f.Experiment, 100*f.Efficiency, 100*f.Paper)
	for n := 0.0; n <= nodes; n += tick(nodes) {
		line(`<path d="M0 %.1fh%d" stroke="#ddd"/><text x="-8" y="%.1f" text-anchor="end">%.0f</text>`, y(n), width, y(n)+4, n)
	}
	for s := 0.0; s <= seconds; s += tick(seconds) {
		line(`<path d="M%.1f %dv5" stroke="#333"/><text x="%.1f" y="%d">%.0f</text>`, x(s), height, x(s), height+18, s)
	}
	line(`<text x="300" y="338">seconds</text><text transform="translate(-45 150) rotate(-90)">nodes</text>`)
	line(`<path d="M0 0v%dh%d" fill="none" stroke="#333"/>`, height, width)
	line(`<path fill="none" stroke="#1f6fb2" stroke-width="2" d="M0 %d`, height)
	for _, s := range f.NodesOverTime {
		line("H%.1f V%.1f", x(s.Seconds), y(float64(s.Nodes)))
	}
	line(`"/></svg>`)
	return b.String()
}

// tick returns a round interval for the tick marks on an axis of the given length.
func tick(length float64) float64 {
	step := math.Pow(10, math.Floor(math.Log10(length)))
	if length < 4*step {
		step /= 2
	}
	return max(1, step)
}
