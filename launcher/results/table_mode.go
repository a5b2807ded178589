package results

import (
	"io/fs"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// tableMode returns the mode of tasks.csv, which needs the complete values for --table. Only the user can read it if a
// value has the login or the query of a URL.
func tableMode(s *tasks.Sweep) fs.FileMode {
	mayBeSecret := func(value string) bool { return record.PublicText(value) != value }
	for _, p := range s.Params {
		if slices.ContainsFunc(p.Values, mayBeSecret) {
			return 0o600
		}
	}
	return 0o666
}
