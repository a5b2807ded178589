package format

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// maxDifferences is the number of differences that a message names.
const maxDifferences = 8

// UnexpectedDifferences describes the differences that have no usual cause, as in "six 1.17.0 instead of
// 1.15.0, rich 13.9 is missing". It names the first few and counts the rest. It returns "" if there are none.
func UnexpectedDifferences(list []inventory.Difference) string {
	var phrases []string
	for _, change := range []inventory.Change{inventory.OtherVersion, inventory.Missing, inventory.Extra} {
		for _, d := range list {
			if d.Change == change && d.Expected == "" {
				phrases = append(phrases, difference(d))
			}
		}
	}
	return shortlist.Of(phrases, maxDifferences)
}

// ExpectedDifferences summarizes the differences that have a usual cause, as in "python 3.12.9 instead of
// 3.12.1, 14 other builds". It returns "" if there are none.
func ExpectedDifferences(list []inventory.Difference) string {
	var phrases []string
	counts := make(map[inventory.Cause]int)
	for _, d := range list {
		if d.Expected == inventory.ByPatch {
			phrases = append(phrases, difference(d))
		}
		counts[d.Expected]++
	}

	for _, c := range []struct {
		cause inventory.Cause
		noun  string
	}{
		{inventory.ByBuild, "other build"},
		{inventory.ByPlatform, "platform-specific package"},
		{inventory.ByInstaller, "supporting package"},
		{inventory.ByRequest, "added package"},
	} {
		if n := counts[c.cause]; n > 0 {
			phrases = append(phrases, fmt.Sprintf("%d %s", n, Plural(n, c.noun)))
		}
	}
	return strings.Join(slices.Compact(phrases), ", ")
}

func difference(d inventory.Difference) string {
	switch d.Change {
	case inventory.Missing:
		return fmt.Sprintf("%s %s is missing", d.Name, d.Reference)
	case inventory.Extra:
		return fmt.Sprintf("%s %s is extra", d.Name, d.Installed)
	}
	return fmt.Sprintf("%s %s instead of %s", d.Name, d.Installed, d.Reference)
}
