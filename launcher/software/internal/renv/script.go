package renv

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

var (
	// loadsPackage matches library(NAME), require(NAME) and NAME::function, and captures the name.
	loadsPackage = lazyregexp.New(`\b(?:library|require)\(\s*["']?([A-Za-z][\w.]*)["']?\s*(?:\)|,\s*(?:quietly|warn))|\b([A-Za-z][\w.]*):::?[A-Za-z.]`)
	// basePackages are part of every installation of R.
	basePackages = strings.Fields("base compiler datasets graphics grDevices grid methods parallel splines stats stats4 tcltk tools utils")
)

// Loaded returns the sorted names of the packages that R code loads, except those that are part of R.
func Loaded(code string) (names []string) {
	for line := range strings.Lines(code) {
		line, _, _ = strings.Cut(line, "#")
		for _, m := range loadsPackage.FindAllStringSubmatch(line, -1) {
			if name := m[1] + m[2]; !slices.Contains(basePackages, name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
