package sweep

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// staleSaves is the number of failed replacements of tasks.csv after which the user is warned. A program that only
// reads the file causes fewer.
const staleSaves = 3

// A saver updates tasks.csv while the sweep runs.
type saver struct {
	table *table
	log   *slog.Logger
	emit  func(record.EventData)

	refused int // number of times that the file could not be replaced
}

// save writes the table if that is due. It warns once if another program prevents that.
func (s *saver) save() {
	err := s.table.dir.SaveDue()
	s.table.emitNotes(s.emit)
	if !results.IsStale(err) {
		logTable(s.log, err)
		return
	}

	s.refused++
	if s.refused == staleSaves {
		text := fmt.Sprintf("cannot update %s: %s; the sweep continues", filepath.Join(s.table.out, tasks.TableName), results.DiskReason(err))
		s.emit(record.Warned{Text: hint.Add(text, record.DiskAdvice(err)+" before the sweep ends")})
	}
}
