package terminal

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Updated returns the line about a change of a run.
func Updated(d record.RunUpdated) string {
	switch d.Change {
	case record.ChangeAddSite:
		return "added site " + d.Site
	case record.ChangePilots:
		return fmt.Sprintf("site %s now gets up to %d %s", d.Site, d.Count, format.Plural(d.Count, "pilot"))
	case record.ChangeDropSite:
		return "dropped site " + d.Site + "; it finishes its running tasks, and starts no others"
	}
	return fmt.Sprintf("now running at most %d %s at once", d.Count, format.Plural(d.Count, "task"))
}
