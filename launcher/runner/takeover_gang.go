package runner

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging"
)

// collectedName is the file in a run's state directory that has one [collection] on each line.
const collectedName = record.SavedPrefix + "collected.jsonl"

// A collection records what has arrived from one attempt. A later line replaces an earlier one.
type collection struct {
	Attempt     wire.Attempt
	Exit        *wire.Exit          `json:",omitempty"` // set once the final results are on the disk
	Missing     string              `json:",omitempty"` // why the results are incomplete
	Undelivered *record.Undelivered `json:",omitempty"`
}

// A gangState is what the launchers of a job that is not a sweep pass on to each other. It takes the place of a
// sweep's task table. Methods that are called for every job do nothing on a nil gangState.
//
// The run's events say where the attempts were granted. They are not synced, which is harmless, because the pilots
// report their attempts. But a pilot deletes results that were collected, so that is recorded on the disk first.
type gangState struct {
	dir    string
	events *record.Emitter
	log    *slog.Logger

	inputs  *staging.Built // set before saveSoon
	hurry   chan struct{}  // ends the delay of saveSoon; capacity 1
	saved   chan struct{}  // closed when there is nothing more to save
	durable atomic.Bool    // collections must be synced, because the job is saved

	earlier map[uint32]job.EarlierWorker // by rank: the newest attempts of the earlier launchers; never changes

	mu          sync.Mutex
	collections map[wire.Attempt]collection
}

// newGangState returns the state of a job. If the job is taken over, it reads that of the earlier launchers.
func newGangState(j *jobRun) *gangState {
	g := &gangState{
		dir:         j.dir,
		events:      j.events,
		log:         j.log,
		hurry:       make(chan struct{}, 1),
		saved:       make(chan struct{}),
		earlier:     make(map[uint32]job.EarlierWorker),
		collections: make(map[wire.Attempt]collection),
	}
	if j.job.Resume {
		close(g.saved)
		g.durable.Store(true)
		j.record.History(g.replay)
		g.readCollections()
	}
	return g
}

// replay applies an event of an earlier launcher.
func (g *gangState) replay(e record.Event) {
	switch d := e.Data.(type) {
	case record.RunEnded: // that launcher could not reach the sites, so its last attempts may still exist
		for rank, w := range g.earlier {
			w.Change = job.Running
			g.earlier[rank] = w
		}
	case record.WorkerChanged:
		a := wire.Attempt{Rank: uint32(d.Rank), Attempt: uint32(d.Attempt)}
		w := g.earlier[a.Rank]
		if a.Attempt < w.Attempt.Attempt {
			return
		}
		if a != w.Attempt {
			w = job.EarlierWorker{Attempt: a, Site: d.Site, Retries: w.Retries}
		}
		if id, err := hex.DecodeString(d.Node); err == nil {
			copy(w.Node[:], id)
		}

		switch d.State {
		case record.WorkerLost:
			w.Change = job.Lost
		case record.WorkerStopped:
			w.Change = job.Stopped
			if d.Exit != nil && *d.Exit != 0 {
				w.Retries++
			}
		default: // only a collection makes a worker done
			w.Change = job.Running
		}
		g.earlier[a.Rank] = w
	}
}

// readCollections reads the collections of the earlier launchers, and marks the collected workers as done.
func (g *gangState) readCollections() {
	data, err := os.ReadFile(filepath.Join(g.dir, collectedName))
	if err != nil {
		g.events.Emit(record.Warned{Text: fmt.Sprintf("cannot tell which workers are done, so they may run again: %v", err)})
	}

	for line := range bytes.Lines(data) {
		var c collection
		if json.Unmarshal(line, &c) != nil {
			continue // the line is empty, or its writer was killed
		}
		g.collections[c.Attempt] = c

		w := g.earlier[c.Attempt.Rank]
		if c.Exit == nil || c.Attempt.Attempt < w.Attempt.Attempt {
			continue
		}
		w.Attempt, w.Change, w.Exit = c.Attempt, job.Done, *c.Exit
		w.Missing = wire.ErrorReason(wire.Text(c.Missing))
		g.earlier[c.Attempt.Rank] = w
	}
}

// saveSoon saves the job and its inputs in the background, unless the job ends within saveAfter.
func (g *gangState) saveSoon(j *jobRun, saved record.SavedJob, atSites []wire.SiteInput) {
	j.saving.Go(func() {
		defer close(g.saved)
		select {
		case <-time.After(saveAfter):
		case <-g.hurry:
		case <-j.work.Done():
		}
		if j.work.Err() != nil || j.isOver.Load() {
			return
		}

		g.durable.Store(true)
		entries, err := g.inputs.Entries()
		if err = errors.Join(err, g.append(nil)); err == nil {
			err = j.saveSnapshot(&snapshotIndex{Common: entries, SiteInputs: atSites})
		}
		if err == nil {
			saved.Begun = j.begun.Load()
			err = j.keys.Add(j.name, saved)
		}
		if err != nil {
			g.events.Emit(record.Warned{Text: fmt.Sprintf("cannot save the job for zorilla attach: %v", err)})
		} else if j.begun.Load() { // the job may have begun during the write
			j.noteBegun()
		}
	})
}

// awaitSaved ends the delay of saveSoon, and waits until the job is saved.
func (g *gangState) awaitSaved(ctx context.Context) {
	if g == nil {
		return
	}
	select {
	case g.hurry <- struct{}{}:
	default:
	}
	select {
	case <-g.saved:
	case <-ctx.Done():
	}
}

// restore adds the state of the earlier launchers to the specification of a job that is taken over.
func (g *gangState) restore(j *jobRun, spec *job.Spec) {
	spec.Earlier = &job.Earlier{Sites: j.session.EarlierSites()}
	for _, rank := range slices.Sorted(maps.Keys(g.earlier)) {
		spec.Earlier.Workers = append(spec.Earlier.Workers, g.earlier[rank])
	}

	// All workers must see the same inputs, so the job keeps asking for the original content.
	for i, in := range spec.Program.SiteInputs {
		for _, was := range j.opts.Saved.inputs.SiteInputs {
			if was.Path == in.Path && was.Root != in.Root {
				spec.Program.SiteInputs[i] = was
				g.events.Emit(record.Warned{Site: in.Site, Text: fmt.Sprintf("input %s has changed since the run began, so new workers may fail to start", in.Path)})
			}
		}
	}
}

// reportCollected repeats the last change of the workers that earlier launchers have collected. It runs on the event
// loop of the launcher's node.
func (g *gangState) reportCollected(j *jobRun) {
	if g == nil {
		return
	}
	for _, rank := range slices.Sorted(maps.Keys(g.earlier)) {
		w := g.earlier[rank]
		if w.Change != job.Done {
			if w.Change.Final() {
				j.history.lost[rank] = wire.ExitLost
			}
			continue
		}

		var e core.WorkerChanged
		e.Key = wire.Key{Job: j.jobID, Rank: rank, Attempt: w.Attempt.Attempt}
		e.Change, e.Peer.Site, e.Result.Exit = job.Done, w.Site, w.Exit
		if w.Exit.Reason == wire.ExitLimit {
			e.Change = job.Stopped
		}
		if away := g.collection(w.Attempt).Undelivered; away != nil {
			j.sink.SetUndelivered(e.Key, away)
		}
		j.worker(e)
	}
}

// wasGranted reports whether an earlier launcher has seen the start of an attempt.
func (g *gangState) wasGranted(key wire.Key) bool {
	return g != nil && key.Attempt <= g.earlier[key.Rank].Attempt.Attempt
}

// hadSucceeded reports whether an earlier launcher has collected a successful worker.
func (g *gangState) hadSucceeded(rank uint32) bool {
	w := g.earlier[rank]
	return w.Change == job.Done && w.Exit.OK()
}

// unfinished reports whether the final results of some of the job's workers have not been collected.
func (g *gangState) unfinished(workers int) bool {
	if g == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.collections {
		if c.Exit != nil {
			workers--
		}
	}
	return workers > 0
}

// outputMissing records and reports that a part of an attempt's stdout or stderr is lost.
func (g *gangState) outputMissing(a wire.Attempt, text string) {
	g.events.Emit(record.WorkerWarning("", int(a.Rank), text))
	g.record(collection{Attempt: a, Missing: text})
}

// collected records that the download of c has ended with err. It returns the error for the launcher's node.
func (g *gangState) collected(c core.Collect, away *record.Undelivered, err error) error {
	retained, _ := errors.AsType[*agent.RetainError](err)
	exit := c.Bundle.Worker.Result.Exit
	final := exit.Reason == wire.ExitProgram || exit.Reason == wire.ExitLimit
	if g == nil || !final || err != nil && retained == nil {
		return err
	}

	entry := g.collection(c.Bundle.Worker.Attempt)
	entry.Attempt, entry.Exit, entry.Undelivered = c.Bundle.Worker.Attempt, &exit, away
	if retained != nil {
		entry.Missing = retained.Reason
	}
	g.record(entry)

	if entry.Missing != "" {
		return &agent.RetainError{Reason: entry.Missing}
	}
	return nil
}

func (g *gangState) collection(a wire.Attempt) collection {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.collections[a]
}

func (g *gangState) record(c collection) {
	g.mu.Lock()
	g.collections[c.Attempt] = c
	g.mu.Unlock()

	line, err := json.Marshal(c)
	if err == nil {
		err = g.append(line)
	}
	if err != nil {
		g.log.Warn("cannot record a collected worker", "rank", c.Attempt.Rank, "error", err)
	}
}

// append adds a line to the file of collections. The line also begins with a newline, because a killed launcher may
// have written only a part of the previous one.
func (g *gangState) append(line []byte) error {
	f, err := os.OpenFile(filepath.Join(g.dir, collectedName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "\n%s\n", line)
	if err == nil && g.durable.Load() {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// remove removes the files of a job that can no longer be taken over.
func (g *gangState) remove() {
	if g == nil {
		return
	}
	os.Remove(filepath.Join(g.dir, collectedName))
	os.Remove(snapshotPath(g.dir, snapshotIndexName, false))
	os.Remove(snapshotPath(g.dir, snapshotDataName, false))
}
