package sweep

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// acceptedChanges holds the changes of inputs that the user has declared harmless with "rerun --touch". Those for the
// results of one run are in the file [record.AcceptedName] of its record. An acceptance applies to one version of an
// input, so a further change counts again.
type acceptedChanges struct {
	out       string
	acceptAll bool // this run has --touch

	byRun map[string]map[inputVersion]string // the time of each acceptance
	added map[string]bool                    // the runs whose files must be written
	names map[string]bool                    // the inputs that this run has accepted
}

// An inputVersion names a file or setting, and one of its versions. The version is empty if the input was removed.
type inputVersion struct{ name, version string }

var acceptedColumns = []string{"accepted", "input", "version"}

func newAcceptedChanges(out string, acceptAll bool) *acceptedChanges {
	return &acceptedChanges{
		out:       out,
		acceptAll: acceptAll,
		byRun:     make(map[string]map[inputVersion]string),
		added:     make(map[string]bool),
		names:     make(map[string]bool),
	}
}

// accepts reports whether the results of a run remain current, although an input now has another version.
func (a *acceptedChanges) accepts(run, name, version string) bool {
	if wire.SessionID(run).Validate() != nil {
		return false
	}
	if a.byRun[run] == nil {
		a.byRun[run] = readAccepted(filepath.Join(a.out, record.RecordPath(run, record.AcceptedName)))
	}

	key := inputVersion{name, version}
	if _, isAccepted := a.byRun[run][key]; isAccepted || !a.acceptAll {
		return isAccepted
	}
	a.byRun[run][key] = time.Now().UTC().Format(time.RFC3339)
	a.added[run] = true
	a.names[name] = true
	return true
}

// readAccepted reads the file of one run. A missing or damaged file accepts nothing.
func readAccepted(file string) map[inputVersion]string {
	accepted := make(map[inputVersion]string)
	text, _ := os.ReadFile(file)
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil || len(rows) == 0 || !slices.Equal(rows[0], acceptedColumns) {
		return accepted
	}

	for _, row := range rows[1:] {
		accepted[inputVersion{row[1], row[2]}] = row[0]
	}
	return accepted
}

// noteAccepted adds the changes that this run has accepted to the review.
func (r *review) noteAccepted(a *acceptedChanges) {
	r.accepted = make(map[string][]byte)
	for run := range a.added {
		rows := [][]string{acceptedColumns}
		for key, at := range a.byRun[run] {
			rows = append(rows, []string{at, key.name, key.version})
		}
		slices.SortFunc(rows[1:], slices.Compare)

		var text bytes.Buffer
		csv.NewWriter(&text).WriteAll(rows) //nolint:errcheck // it writes to memory
		r.accepted[run] = text.Bytes()
	}

	if len(a.names) > 0 {
		names := format.Shown(shortlist.Of(slices.Sorted(maps.Keys(a.names)), maxShown))
		r.remarks = append(r.remarks, fmt.Sprintf("accepting the present version of %s for the finished tasks; %s has the record",
			names, record.RecordPath("*", record.AcceptedName)))
	}
}
