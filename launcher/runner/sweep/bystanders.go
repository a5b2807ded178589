package sweep

import (
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// documentName matches the names of READMEs and licences, such as README.de.md or LICENSE-MIT. It does not match
// license.py, license_plates.txt, or the key license.dat.
var documentName = lazyregexp.New(`(?i)^(readme|licen[cs]e|copying)([-_](mit|apache|bsd|[al]?gpl))?(([-_.][a-z]{2})?\.(md|markdown|rst|txt|adoc|org))?$`)

// sheetName matches the files for which it is worth reading the records of all runs.
var sheetName = lazyregexp.New(`(?i)\.(csv|tsv|tab|txt)$`)

// isBystander reports whether a local file is sent with the project, although the tasks are unlikely to read it. That is
// a README, a licence, or the sheet of another sweep.
func (c *comparison) isBystander(source string) bool {
	if documentName.MatchString(path.Base(source)) {
		return true
	}
	return sheetName.MatchString(source) && c.sheets()[filepath.Clean(format.PathIn(c.arguments.start, source))]
}

// sheetsOf returns the real paths of the sheets that the recorded runs have used. It skips the runs that it cannot read.
func sheetsOf(state *record.State) map[string]bool {
	sheets := make(map[string]bool)
	names, _ := state.Names()
	for _, name := range names {
		r, err := workload.ReadRequest(record.RunInfo{Path: filepath.Join(state.RunsDir(), name)})
		if err == nil && r.Spec.Table != "" {
			sheets[project.Resolved(format.PathIn(r.Spec.Dir, r.Spec.Table))] = true
		}
	}
	return sheets
}
