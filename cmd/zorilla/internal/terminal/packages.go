package terminal

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// installedLine reports that a site has installed packages, and summarizes their expected differences. It
// returns "" if the site had the packages already and there is nothing to summarize.
func installedLine(d record.PackagesInstalled) string {
	expected := format.ExpectedDifferences(d.Differences)
	text := fmt.Sprintf("site %s: has the %s", d.Site, record.PackagesOf(d.From))
	if d.Seconds > 0 {
		text = fmt.Sprintf("site %s: installed the %s in %.1f s", d.Site, record.PackagesOf(d.From), d.Seconds)
	}
	switch {
	case expected != "":
		return fmt.Sprintf("%s; expected differences from %s: %s", text, d.ComparedWith, expected)
	case d.Seconds == 0:
		return ""
	}
	return text
}
