package record

import (
	"fmt"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// History holds the readable parts of the files that record a run. The files may be damaged.
type History struct {
	Run        string
	Running    bool // the run's launcher is alive
	Header     Header
	Resources  []Resource
	Operations []OperationCount
	ReadErrors []string // a description of each part of the run's files that could not be read
}

// History reads the record of a run and calls take with each of its events. The error matches [ErrNoRun]
// if there is no such run.
func (s *State) History(name string, take func(Event)) (History, error) {
	path, err := s.RunPath(name)
	if err != nil {
		return History{}, err
	}
	if err := checkPrivate(path); err != nil {
		return History{}, fmt.Errorf("run %s: state directory %w", name, err)
	}
	// Check the lock first, so that a run that ends during the read is reported as running.
	held, err := filelock.Held(filepath.Join(path, lockName))
	h := readHistory(name, path, held, take)
	if err != nil {
		h.ReadErrors = append(h.ReadErrors, err.Error())
	}
	return h, nil
}

// History reads the files that record the run whose directory this process has locked, and calls take with
// each event.
func (d *Dir) History(take func(Event)) History { return readHistory(d.Name, d.Path, true, take) }

func readHistory(name, dir string, running bool, take func(Event)) History {
	h := History{Run: name, Running: running}
	unread := func(what string, got readStats, err error) {
		if got.damaged > 0 {
			h.ReadErrors = append(h.ReadErrors, fmt.Sprintf("%d damaged %s of %s", got.damaged, format.Plural(got.damaged, "line"), what))
		}
		if err != nil {
			h.ReadErrors = append(h.ReadErrors, err.Error())
		}
	}
	ledger, got, err := salvageLedger(filepath.Join(dir, ledgerName))
	unread(ledgerName, got, err)
	got, err = readEvents(filepath.Join(dir, eventsName), take)
	unread(eventsName, got, err)
	done, got, err := readOperations(filepath.Join(dir, operationsName))
	unread(operationsName, got, err)
	h.Header = ledger.Header()
	h.Resources = ledger.All()
	h.Operations = done
	return h
}
