package record

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// transferInterval is the minimum interval between a site's [Transferred] events in the events file.
	// The last event of each site is always written before the run's end.
	transferInterval = 10 * time.Second
	// maxOptional limits the bytes in the events file for events that sites can repeat indefinitely. The
	// run's start, its end and the results of tasks are always written.
	maxOptional = 256 << 20
)

// Journal records the events of a run. It writes all events except output and progress to the run's
// events.jsonl. It passes all events to the callers of [Dir.Follow], and never blocks on them. It is safe
// for concurrent use.
type Journal struct {
	mu        sync.Mutex
	file      *lineFile
	copy      *eventsCopy // nil unless [Journal.CopyTo] was called
	tally     Tally
	followers map[*follower]bool
	transfers map[string]time.Time // when a Transferred event was last written, by site
	delayed   map[string][]byte    // the latest Transferred event of each site, if it has not been written
	steps     steps
	optional  int   // bytes written that count towards maxOptional
	nextSave  int64 // size of the events file at which its tally is saved next
	stopping  bool
	closed    bool
}

// OpenJournal opens the events file at path for appending. It creates the file with mode 0600 if it does
// not exist.
func OpenJournal(path string) (*Journal, error) {
	j := &Journal{followers: make(map[*follower]bool), transfers: make(map[string]time.Time), delayed: make(map[string][]byte)}
	var offset int64
	j.tally, offset = loadTally(path)
	j.nextSave = offset + tallyInterval
	var err error
	// Damaged lines are skipped here; the run's receipt reports them.
	if j.file, _, err = openLinesFrom(path, offset, maxEvent, takeEvent(j.tally.Add)); err != nil {
		return nil, fmt.Errorf("open events: %w", err)
	}
	return j, nil
}

// Write records an event. It returns the first error from writing to the file. Followers receive the event
// even if the write fails.
func (j *Journal) Write(e Event) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return errors.New("write events: the journal is closed")
	}

	_, output := e.Data.(OutputWritten)
	if output && len(j.followers) == 0 {
		return nil
	}

	line, err := EncodeEvent(e)
	if err != nil {
		return err
	}
	for f := range j.followers {
		f.offer(line, output)
	}
	if output {
		return nil
	}

	if p, ok := e.Data.(Progressed); ok {
		j.steps.update(e.Time, p)
		return nil
	}

	if _, ok := e.Data.(RunEnded); ok {
		j.steps = nil
		j.writeDelayed()
	}
	j.tally.Add(e)

	if t, ok := e.Data.(Transferred); ok {
		if last, ok := j.transfers[t.Site]; ok && e.Time.Sub(last) < transferInterval {
			j.delayed[t.Site] = line
			return nil
		}
		delete(j.delayed, t.Site)
		j.transfers[t.Site] = e.Time
	}

	switch e.Data.(type) {
	case RunStarted, RunUpdated, RunEnded, TasksEnded, TasksRequeued, TasksExtracted, TasksCancelled: // these events are always written
	default:
		if j.optional > maxOptional {
			return nil
		}
		j.optional += len(line)
	}

	err = j.append(line)
	if _, ok := e.Data.(RunEnded); ok {
		j.copy.end(j.tally.Status())
		j.copy = nil
	}
	if err != nil {
		return fmt.Errorf("write events: %w", err)
	}
	if j.file.size >= j.nextSave {
		j.save()
	}
	return nil
}

// append writes the line of an event to the file and its copy. The caller must hold j.mu.
func (j *Journal) append(line []byte) error {
	j.copy.add(line)
	return j.file.write(line, false)
}

// save brings the saved tally up to date. It reads the new events back from the file, because j.tally also
// includes events that were not written. It ignores errors, which only make readers slower.
func (j *Journal) save() {
	size := 0
	if t, offset, err := readTally(j.file.path); err == nil {
		size, _ = saveTally(j.file.path, t, offset)
	}
	// A large tally is saved less often, so that the work stays proportional to the events.
	j.nextSave = j.file.size + max(tallyInterval, int64(size))
	if size > maxTally {
		j.nextSave = math.MaxInt64
	}
}

// writeDelayed writes the [Transferred] events that were left out and have no successor in the file. The
// caller must hold j.mu.
func (j *Journal) writeDelayed() {
	for _, site := range slices.Sorted(maps.Keys(j.delayed)) {
		_ = j.append(j.delayed[site]) // the file retains a write error, and Close returns it
	}
	clear(j.delayed)
}

// Status returns the status of the run as of the last event, with the steps that are in progress.
func (j *Journal) Status() Status {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.tally.StatusAt(time.Now())
	s.Steps = j.steps.status()
	s.Stopping = j.stopping && s.Outcome == ""
	return s
}

// SetStopping sets [Status].Stopping until the run ends.
func (j *Journal) SetStopping() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.stopping = true
}

// Report returns the report as of the last event; see [Tally.Report].
func (j *Journal) Report() Report {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.tally.Report()
}

// FinalReport returns the report that the run has if it ends with last, which must be a [RunEnded] event. It does
// not record that event, but completes the events file up to it.
func (j *Journal) FinalReport(last Event) Report {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.writeDelayed()

	ended := j.tally // a shallow copy is enough for this type of event
	ended.Add(last)
	return ended.Report()
}

// Close closes the journal. Followers receive their remaining events and then end.
func (j *Journal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil
	}
	j.closed = true
	for f := range j.followers {
		f.end()
	}
	j.writeDelayed()
	j.copy.close()
	return j.file.close()
}
