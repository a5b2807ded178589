package gang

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

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The launchers of a gang pass two things on to each other, which take the place of a sweep's task table.
//
// The run's events say where the attempts were granted. They are not synced, which is harmless, because the pilots
// report their attempts. But a pilot deletes results that were collected, so that is recorded on the disk first.

// earlierWorkers holds the newest attempts of the earlier launchers, by rank.
type earlierWorkers map[uint32]job.EarlierWorker

// replay applies an event of an earlier launcher.
func (all earlierWorkers) replay(e record.Event) {
	switch d := e.Data.(type) {
	case record.RunEnded: // that launcher could not reach the sites, so its last attempts may still exist
		for rank, w := range all {
			w.Change = job.Running
			all[rank] = w
		}

	case record.WorkerChanged:
		a := wire.Attempt{Rank: uint32(d.Rank), Attempt: uint32(d.Attempt)}
		w := all[a.Rank]

		// A roll call that finds no worker reports the loss of an attempt that nobody has seen. A stop ends the roll call
		// early, so a hub may still have the result of an attempt with the same or a lower number.
		isUnseen := d.State == record.WorkerLost && d.Node == "" && a != w.Attempt
		if a.Attempt < w.Attempt.Attempt || isUnseen {
			return
		}
		if a != w.Attempt {
			w = job.EarlierWorker{Attempt: a, Site: d.Site, Retries: w.Retries}
		}
		if id, err := hex.DecodeString(d.Node); err == nil {
			copy(w.Node[:], id)
		}

		// A launcher that gives up the job reports its live attempts as stopped, without an exit or a reason. Their pilots
		// may never have heard of that, and may have their results. See TestAttachIsInterruptedWhileOffline.
		wasGivenUp := d.Exit == nil && d.Code == ""

		switch {
		case d.State == record.WorkerLost:
			w.Change = job.Lost
		case d.State == record.WorkerStopped && !wasGivenUp:
			w.Change = job.Stopped
			if d.Exit != nil && *d.Exit != 0 {
				w.Retries++
			}
		default: // only a collection makes a worker done
			w.Change = job.Running
		}
		all[a.Rank] = w
	}
}

// markCollected marks the workers whose final results are on the disk as done.
func (all earlierWorkers) markCollected(list []collection) {
	for _, c := range list {
		w := all[c.Attempt.Rank]
		if c.Exit == nil || c.Attempt.Attempt < w.Attempt.Attempt {
			continue
		}

		w.Attempt = c.Attempt
		w.Change = job.Done
		w.Exit = *c.Exit
		w.Missing = wire.ErrorReason(wire.Text(c.Missing))
		all[c.Attempt.Rank] = w
	}
}

// withoutAttachable removes the collections whose results a hub may still offer.
func withoutAttachable(list []collection) []collection {
	return slices.DeleteFunc(list, collection.isAttachable)
}

// byRank returns the workers in the order of their ranks.
func (all earlierWorkers) byRank() (list []job.EarlierWorker) {
	for _, rank := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[rank])
	}
	return list
}

// wasGranted reports whether an earlier launcher has seen the start of an attempt.
func (all earlierWorkers) wasGranted(key wire.Key) bool {
	return key.Attempt <= all[key.Rank].Attempt.Attempt
}

// hadSucceeded reports whether an earlier launcher has collected a successful worker.
func (all earlierWorkers) hadSucceeded(rank uint32) bool {
	w := all[rank]
	return w.Change == job.Done && w.Exit.OK()
}

// collectedName is the file in a run's state directory that has one [collection] on each line.
const collectedName = record.SavedPrefix + "collected.jsonl"

// A collection is a saved record of the results that the launcher has downloaded from one attempt. A later record
// replaces an earlier one.
type collection struct {
	Attempt     wire.Attempt
	Exit        *wire.Exit          `json:",omitempty"` // set once the final results are on the disk
	Missing     string              `json:",omitempty"` // why the results are incomplete
	Undelivered *record.Undelivered `json:",omitempty"`
}

// isAttachable reports whether a hub may still offer the results. That includes those whose holder was gone, because
// another copy may exist.
func (c collection) isAttachable() bool {
	return c.Undelivered != nil && (c.Undelivered.Attachable || c.Undelivered.Path == "")
}

// collections records on the disk which results have arrived. It is safe for concurrent use.
type collections struct {
	file    string
	log     *slog.Logger
	durable atomic.Bool // writes must be synced, because the job is saved

	mu        sync.Mutex
	byAttempt map[wire.Attempt]collection
	stored    map[wire.StoredWorker]bool // this launcher's complete downloads, also of stopped workers
}

// newCollections returns the collections of the job with the given state directory.
func newCollections(dir string, log *slog.Logger) *collections {
	return &collections{
		file:      filepath.Join(dir, collectedName),
		log:       log,
		byAttempt: make(map[wire.Attempt]collection),
		stored:    make(map[wire.StoredWorker]bool),
	}
}

// create creates and syncs the file. All later writes are synced too.
func (c *collections) create() error {
	c.durable.Store(true)
	return c.append(nil)
}

// load reads and returns the collections of the earlier launchers, oldest first. All later writes are synced.
func (c *collections) load() (list []collection, err error) {
	c.durable.Store(true)
	data, err := os.ReadFile(c.file)

	c.mu.Lock()
	defer c.mu.Unlock()
	for line := range bytes.Lines(data) {
		var entry collection
		if json.Unmarshal(line, &entry) != nil {
			continue // the line is empty, or its writer was killed
		}
		c.byAttempt[entry.Attempt] = entry
		list = append(list, entry)
	}
	return list, err
}

// collected records that a download has ended with err. It returns the error for the launcher's node.
func (c *collections) collected(download core.Collect, undelivered *record.Undelivered, err error) error {
	if err == nil && !download.Save {
		c.addStored(download.Bundle.StoredWorker(download.Job))
	}

	worker := download.Bundle.Worker
	exit := worker.Result.Exit
	notStored, _ := errors.AsType[*agent.NotStoredError](err)
	final := exit.Reason == wire.ExitProgram || exit.Reason == wire.ExitLimit
	failed := err != nil && notStored == nil
	if !final || failed {
		return err
	}

	entry := c.get(worker.Attempt)
	if entry.isAttachable() { // this download replaces the one that failed
		entry.Missing = ""
	}
	entry.Attempt = worker.Attempt
	entry.Exit = &exit
	entry.Undelivered = undelivered
	if notStored != nil {
		entry.Missing = notStored.Reason
	}
	c.put(entry)

	if entry.Missing != "" {
		return &agent.NotStoredError{Reason: entry.Missing, IsGone: notStored == nil}
	}
	return nil
}

// addStored records a successful download, unless a part of the worker's stdout or stderr is missing.
func (c *collections) addStored(w wire.StoredWorker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byAttempt[w.Attempt].Missing == "" {
		c.stored[w] = true
	}
}

func (c *collections) hasStored(w wire.StoredWorker) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stored[w]
}

func (c *collections) get(a wire.Attempt) collection {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byAttempt[a]
}

func (c *collections) put(entry collection) {
	c.mu.Lock()
	c.byAttempt[entry.Attempt] = entry
	c.mu.Unlock()

	line, err := json.Marshal(entry)
	if err == nil {
		err = c.append(line)
	}
	if err != nil {
		c.log.Warn("cannot record a collected worker", "rank", entry.Attempt.Rank, "error", err)
	}
}

// append adds a line to the file. The line also begins with a newline, because a killed launcher may have written only a
// part of the previous one.
func (c *collections) append(line []byte) error {
	f, err := os.OpenFile(c.file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(f, "\n%s\n", line)
	if err == nil && c.durable.Load() {
		err = disk.SyncFile(f)
	}
	return errors.Join(err, f.Close())
}

// saveDelay returns how long a job runs before it is saved.
//
// A job with its own session is saved while its pilots start, which costs no time. With a delay, a launcher that is killed
// early would leave a job that no other launcher can continue. See TestLauncherIsKilledAtFirstStart.
func saveDelay(env kind.Env) time.Duration {
	if env.Session.Dedicated() {
		return 0
	}
	return inputs.SaveAfter
}

// A saver saves a job in the background, after a delay. It is safe for concurrent use.
type saver struct {
	delay   time.Duration
	now     chan struct{} // ends the delay; capacity 1
	done    chan struct{} // closed when there is nothing more to save
	running sync.WaitGroup
}

func newSaver(delay time.Duration) *saver {
	return &saver{delay: delay, now: make(chan struct{}, 1), done: make(chan struct{})}
}

// skip records that the job is already saved. It replaces the call of start.
func (s *saver) skip() { close(s.done) }

// start calls save after the delay, unless ctx ends first.
func (s *saver) start(ctx context.Context, save func()) {
	s.running.Go(func() {
		defer close(s.done)
		select {
		case <-timing.After(ctx, s.delay):
		case <-s.now:
		case <-ctx.Done():
		}

		if ctx.Err() == nil {
			save()
		}
	})
}

// hurry ends the delay, and waits until the job is saved or ctx ends.
func (s *saver) hurry(ctx context.Context) {
	select {
	case s.now <- struct{}{}:
	default:
	}

	select {
	case <-s.done:
	case <-ctx.Done():
	}
}

// wait waits for the background work of start, if there is any.
func (s *saver) wait() { s.running.Wait() }
