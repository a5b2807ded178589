package terminal

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// packageSteps formats the steps that prepare a job's packages.
type packageSteps struct {
	printed format.Once // the steps repeat for each platform
	source  string      // source of the packages in the previous step on this machine
}

// line returns the line for a step, or "" if it has none. Consecutive steps name their source once.
func (s *packageSteps) line(d record.PackagesFound, verbose bool) string {
	isRoutine := d.Note == "" && (d.Step == "" || d.Site != "")
	if isRoutine && !verbose {
		return ""
	}

	switch {
	case !s.printed.First(d.String()):
		return ""
	case verbose || d.Note != "":
		return d.String()
	case d.From == s.source:
		return "packages: " + d.Step
	}
	s.source = d.From
	return d.String()
}

// installedLine reports that a site has installed packages, and summarizes their expected differences. If there
// is nothing to summarize, it returns "", except for a new installation with verbose.
func installedLine(d record.PackagesInstalled, verbose bool) string {
	expected := format.ExpectedDifferences(d.Differences)
	text := fmt.Sprintf("site %s: has the %s", d.Site, record.PackagesOf(d.From))
	if d.Seconds > 0 {
		text = fmt.Sprintf("site %s: installed the %s in %.1f s", d.Site, record.PackagesOf(d.From), d.Seconds)
	}
	switch {
	case expected != "":
		return fmt.Sprintf("%s; expected differences from %s: %s", text, d.ComparedWith, expected)
	case d.Seconds == 0 || !verbose:
		return ""
	}
	return text
}
