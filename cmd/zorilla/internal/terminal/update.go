package terminal

import (
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Updated returns the line about a change of a run.
func Updated(d record.RunUpdated) string {
	if d.Change == record.ChangeAddSite {
		return "added site " + d.Site
	}
	return fmt.Sprintf("now running at most %d %s at once", d.Count, format.Plural(d.Count, "task"))
}
