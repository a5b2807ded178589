package record

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// This file reads runs from the records in output directories; see [RunInfo].Archived. Anybody may have written such a
// record, so no path in it is ever opened.

// RecordedRuns returns the names of the runs that have a record in an output directory.
func RecordedRuns(out string) (names []string) {
	entries, _ := os.ReadDir(filepath.Join(out, RecordsDir)) // any other directory has no runs
	for _, e := range entries {
		if e.IsDir() && isRunName(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// IsOutput reports whether a directory has the record of a run.
func IsOutput(dir string) bool {
	return slices.ContainsFunc(RecordedRuns(dir), func(run string) bool { return hasProvenance(dir, run) })
}

// hasProvenance reports whether a directory has the run.json of a run. Other programs also write runs/NAME/run.json.
func hasProvenance(out, run string) bool {
	root, err := OpenOutRoot(out)
	if err != nil {
		return false
	}
	defer root.Close()

	_, err = ReadProvenance(root, run)
	isUnreadable := !errors.Is(err, fs.ErrNotExist) && hasOurIgnore(out) // the run then reports the error
	return err == nil || isUnreadable
}

// IsOthers reports whether a directory belongs to another user.
func IsOthers(dir string) bool { return otherOwner(dir) != "" }

// WithOutputs returns a State that also has the runs of the given output directories, as far as the state directory does
// not know them. If several directories have a run, the first counts. The paths must be absolute.
func (s *State) WithOutputs(outs []string) *State {
	names, _ := s.knownNames() // [State.Runs] reports the error
	isKnown := make(map[string]bool, len(names))
	for _, name := range names {
		isKnown[name] = true
	}

	with := *s
	with.archived = make(map[string]string)
	maps.Copy(with.archived, s.archived)
	for _, out := range outs {
		for _, run := range RecordedRuns(out) {
			isNew := !isKnown[run] && with.archived[run] == ""
			if isNew && hasProvenance(out, run) {
				with.archived[run] = out
			}
		}
	}
	return &with
}

// ArchivedRuns returns the runs that [State.WithOutputs] has added, in no particular order.
func (s *State) ArchivedRuns() (runs []RunInfo) {
	for name := range s.archived {
		runs = append(runs, s.readArchived(name))
	}
	return runs
}

// readArchived describes a run from the record in its output directory.
func (s *State) readArchived(name string) RunInfo {
	r := RunInfo{Path: filepath.Join(s.dir, name), Archived: true}
	r.Header = Header{Run: name, Out: s.archived[name]}

	root, err := OpenOutRoot(r.Out)
	if err != nil {
		r.Err = err
		return r
	}
	defer root.Close()

	p, provenanceErr := ReadProvenance(root, name)
	r.Time = p.Started
	r.RunName = p.Name
	r.Version = p.Version
	r.Labels = p.Labels
	r.Command = p.Command
	if n := len(p.Reruns); n > 0 {
		r.Command = p.Reruns[n-1]
		r.First = &FirstRun{Run: firstRunIn(root, p), Command: ShortCommand(p.Command), Reruns: n}
	}
	r.Command = ShortCommand(r.Command)

	status, statusErr := r.readStatus()
	r.Dir = ProjectOf(r.Out, p.Dir, status.Out)
	if status.Run == "" && (hasSweep(r.Out) || migrate.HasTasks(r.Out)) { // the record has no events
		status.Sweep = new(TasksStatus)
	}
	r.Status = status
	r.Status.Out = r.Out
	r.Ended = status.Outcome != ""
	r.Err = cmp.Or(provenanceErr, statusErr)

	if !r.Ended && isNewestIn(root, name) && isLocked(r.Out) { // the launcher belongs to another account, or has another state directory
		r.Running = true
		r.Until = time.Now()
		r.Machine = "another account"
	}
	return r
}

// firstRunIn follows a rerun back to the run that began its sweep, or to the earliest one that has a record.
func firstRunIn(out *os.Root, p Provenance) string {
	for range len(p.Reruns) {
		earlier, err := ReadProvenance(out, p.EarlierRun)
		if err != nil {
			break
		}
		p = earlier
	}
	return cmp.Or(p.EarlierRun, p.Run)
}

// isNewestIn reports whether a run is the last that has written to an output directory.
func isNewestIn(out *os.Root, run string) bool {
	list, _ := ListProvenance(out) // a run that cannot be read does not count
	return len(list) > 0 && list[len(list)-1].Run == run
}

// isLocked reports whether a launcher on this machine is writing to an output directory.
func isLocked(out string) bool {
	unlock, err := lockDir(out)
	if err == nil {
		unlock()
	}
	return errors.Is(err, ErrOutInUse)
}

// ProjectOf returns the directory that has the same place relative to out as startedIn has to recordedOut. It returns ""
// if there is none, for example because the results have been moved without their project.
func ProjectOf(out, startedIn, recordedOut string) string {
	if dir, run := SplitOut(out); run != "" {
		return dir
	}

	// The run may come from another operating system.
	split := func(path string) []string { return strings.Split(strings.ReplaceAll(path, `\`, "/"), "/") }
	toDir := split(startedIn)
	toOut := split(recordedOut)
	for min(len(toDir), len(toOut)) > 0 && toDir[0] == toOut[0] {
		toDir = toDir[1:]
		toOut = toOut[1:]
	}

	common, isSamePlace := strings.CutSuffix(filepath.ToSlash(out), "/"+strings.Join(toOut, "/"))
	dir := filepath.Join(filepath.FromSlash(common+"/"), filepath.Join(toDir...))
	if _, err := os.Stat(dir); err != nil || !isSamePlace {
		return ""
	}
	return dir
}

// PlaceInProject returns the path of the run's directory below the top of its project, if the record has it.
func (r RunInfo) PlaceInProject() (below string, isKnown bool) {
	root, err := OpenOutRoot(r.Out)
	if err != nil {
		return "", false
	}
	defer root.Close()

	p, err := ReadProvenance(root, r.Run)
	if err != nil || p.Inputs == nil {
		return "", false
	}
	return disk.RelInside(p.Inputs.Root, p.Dir)
}

// readStatus returns the status of an archived run.
func (r RunInfo) readStatus() (Status, error) {
	var saved savedStatus
	data, err := r.ReadRecord(statusName)
	if err == nil && json.Unmarshal(data, &saved) == nil && saved.V == tallyVersion {
		return saved.Status, nil
	}

	events, err := r.openEvents()
	if err != nil {
		return Status{}, fmt.Errorf("read events: %w", err)
	}
	defer events.Close()

	var t Tally
	_, err = readLines(events, maxEvent, takeEvent(t.Add))
	return t.Status(), err
}

// An eventsFile is an open file of events.
type eventsFile interface {
	io.ReadSeekCloser
	io.ReaderAt
}

// migratedEvents is an [eventsFile] in memory.
type migratedEvents struct{ *bytes.Reader }

func (migratedEvents) Close() error { return nil }

// openEvents opens the events of the run.
func (r RunInfo) openEvents() (eventsFile, error) {
	if !r.Archived {
		return os.Open(filepath.Join(r.Path, eventsName))
	}

	f, err := r.openRecord(eventsName)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	report, reportErr := r.ReadRecord(reports[0])
	if reportErr != nil {
		return nil, err
	}
	events, err := migrate.Events(report)
	return migratedEvents{bytes.NewReader(events)}, err
}

// openRecord opens a file of the run's record in its output directory.
func (r RunInfo) openRecord(name string) (*os.File, error) {
	root, err := OpenOutRoot(r.Out)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return disk.FS{Dir: root}.OpenRegular(RecordPath(r.Run, name))
}

// ReadRecord returns a file of the run's record in its output directory.
func (r RunInfo) ReadRecord(name string) ([]byte, error) {
	return r.readRecord(name, maxRecordSize)
}

func (r RunInfo) readRecord(name string, limit int64) ([]byte, error) {
	f, err := r.openRecord(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > limit {
		return nil, fmt.Errorf("%s is too large: %d bytes", f.Name(), info.Size())
	}
	return io.ReadAll(io.LimitReader(f, limit))
}
