package executor

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// bundles holds the results of a sweep's tasks until the launcher has stored them. The results of tasks
// that end at about the same time form one bundle, which is one [resultSet]. The directory of a bundle has
// one file with the tasks' short stdout and stderr, and a directory for each task that has files.
type bundles struct {
	x   *Executor
	job wire.JobID
	ctx context.Context
	dir string
	log *slog.Logger

	start atomic.Pointer[core.Start] // of any worker of the job; nil before the first

	backlog  *backlog
	removing sync.Mutex // held while a bundle is removed, because thousands may be discarded at once

	mu        sync.Mutex
	err       error              // error from creating dir
	created   bool               // creation of dir has been attempted
	first     time.Time          // when the first task ended
	current   *bundle            // the bundle to which new results are added, or nil
	last      uint64             // number of the newest bundle
	newest    <-chan struct{}    // the channel reported of the newest bundle; nil if there is none
	closed    []*bundle          // completed bundles not yet reported to the node's state machine, in order
	reporting bool               // a goroutine is running reportClosed
	reported  map[uint64]*bundle // reported bundles that the launcher has not stored yet, by number
}

// bundle holds the results of tasks that ended at about the same time.
type bundle struct {
	wire.Bundle
	set        *resultSet
	dir        string
	created    bool        // dir exists
	taskDirs   int         // number of tasks that had a directory
	root       *os.Root    // the open directory dir; open while its files can be downloaded
	times      []time.Time // end time of each task
	packed     []byte      // short stdout and stderr of the tasks, in the format of [sweep.Output]
	closeTimer *time.Timer
	reported   chan struct{} // closed when the bundle has been reported to the core

	siteOut *wire.SiteOut // see [wire.Program]
	numbers []uint32      // the number of each task, if siteOut is set
}

func newBundles(ctx context.Context, x *Executor, job wire.JobID) *bundles {
	s := &bundles{
		x:        x,
		job:      job,
		ctx:      ctx,
		dir:      x.Dir.Own("tasks-" + job.Short()),
		log:      x.Log.With("job", job.Short()),
		reported: make(map[uint64]*bundle),
	}
	s.backlog = newBacklog(s.dir, x.diskFree, s.log)
	return s
}

// ready creates the directory for the bundles on the first call. Every call returns the error from
// creating it.
func (bs *bundles) ready() error {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if !bs.created {
		bs.created = true
		bs.err = os.Mkdir(bs.dir, 0o700)
	}
	return bs.err
}

// taskResult is the output of one task.
type taskResult struct {
	dir      string // directory with the task's files and long outputs; "" if there are none
	packed   []byte // short outputs, in the format of [sweep.Output]
	warnings []string
	exitedAt time.Time // when the task's program exited; zero if it has not run

	siteOut *wire.SiteOut // see [wire.Program]
	number  uint32        // of the task, if siteOut is set
}

// add adds an ended task and its output to the open bundle, and opens one if necessary.
func (bs *bundles) add(end wire.TaskEnd, result taskResult) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	now := time.Now()
	if bs.first.IsZero() {
		bs.first = now
	}

	b := bs.current
	if b == nil {
		bs.last++
		b = &bundle{Bundle: wire.Bundle{Seq: bs.last}, dir: filepath.Join(bs.dir, strconv.FormatUint(bs.last, 10))}
		b.reported = make(chan struct{})
		bs.newest = b.reported
		b.set = bs.x.newResultSet(bs.ctx, wire.BundleID{Job: bs.job, Seq: b.Seq}, bs.log.With("bundle", b.Seq), func(f fate) { bs.remove(b, f) })
		b.closeTimer = time.AfterFunc(sweep.BundleWait(now.Sub(bs.first)), func() { bs.finish(b) })
		bs.current = b
	}

	b.packed = append(b.packed, result.packed...)
	end.Warnings = result.warnings
	bs.backlog.add(result.dir != "")

	if result.dir != "" {
		b.taskDirs++
		b.Bulky = true
		if err := b.take(result.dir, end.Index); err != nil {
			bs.log.Warn("cannot store task results", "task", end.Index, "error", err)
			end.Exit = wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonResultsNotStored, Detail: wire.Text(err.Error())}}
			disk.Remove(result.dir) //nolint:errcheck // the worker reports the error when it recreates the directory
		}
	}

	b.siteOut = cmp.Or(b.siteOut, result.siteOut)
	b.numbers = append(b.numbers, result.number)
	b.Ended = append(b.Ended, end)
	b.times = append(b.times, cmp.Or(result.exitedAt, now))
	if len(b.Ended) == wire.MaxEnded || len(b.packed) >= sweep.BundleBytes {
		bs.finishLocked(b)
	}
}

// createDir creates the bundle's directory if it does not exist yet.
func (b *bundle) createDir() error {
	if b.created {
		return nil
	}
	err := os.Mkdir(b.dir, 0o700)
	b.created = err == nil
	return err
}

func (b *bundle) take(dir string, index uint32) error {
	if err := b.createDir(); err != nil {
		return err
	}
	return syscall.Rename(dir, filepath.Join(b.dir, strconv.FormatUint(uint64(index), 10)))
}

// idle completes the current bundle of task results. It is called when a worker has no task, so no more
// results will follow soon.
func (bs *bundles) idle() {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.current != nil {
		bs.finishLocked(bs.current)
	}
}

// flush is like idle, but waits until all results so far have been reported to the core. A closed job is dropped when its
// last worker has exited, so later results would get no copy. See TestSecondInterruptWithoutContact.
func (bs *bundles) flush() {
	bs.mu.Lock()
	newest := bs.newest
	bs.mu.Unlock()

	bs.idle()
	if newest != nil {
		select {
		case <-newest:
		case <-bs.ctx.Done():
		}
	}
}

func (bs *bundles) finish(b *bundle) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if bs.current == b {
		bs.finishLocked(b)
	}
}

// finishLocked closes b and queues it for reporting to the core. bs.mu must be held.
func (bs *bundles) finishLocked(b *bundle) {
	b.closeTimer.Stop()
	bs.current = nil
	bs.closed = append(bs.closed, b)
	if bs.x.Preemption != nil {
		bs.reportExited(b)
	}
	if !bs.reporting {
		bs.reporting = true
		bs.x.running.Go(bs.reportClosed)
	}
}

// reportExited asks for further tasks while b waits for a possible preemption. Failed tasks are not replaced yet, because
// they may show that the host is broken. It does not block, since it may be called on the agent's loop.
func (bs *bundles) reportExited(b *bundle) {
	seq := b.Seq
	count := len(b.succeeded())
	if count == 0 {
		return
	}
	bs.x.running.Go(func() {
		bs.x.Agent.Do(func(now mono.Instant, n *core.Node) { n.TasksExited(now, bs.job, seq, count) })
	})
}

// maxInlineBundles limits the undelivered bundles that have a copy of their results in memory. Thousands of
// bundles may wait while the launcher is offline.
const maxInlineBundles = 32

// maxInlineFiles is the largest file set, in bytes, that is copied into its bundle's report.
const maxInlineFiles = 12 << 10

// reportClosed reports all closed bundles to the core, in order.
func (bs *bundles) reportClosed() {
	for {
		bs.mu.Lock()
		if len(bs.closed) == 0 {
			bs.reporting = false
			bs.mu.Unlock()
			return
		}

		b := bs.closed[0]
		bs.closed = bs.closed[1:]
		bs.mu.Unlock()

		if p := bs.x.Preemption; p != nil {
			for i := range b.Ended {
				b.Ended[i].Exit = p.classify(bs.ctx, b.Ended[i].Exit, b.times[i], b.Ended[i].Took)
			}
		}
		bs.offer(b)
		b.Clip()
		b.set.hold(bs.start.Load(), b.Bundle)

		bs.mu.Lock()
		if len(bs.reported) >= maxInlineBundles {
			b.DropCopies()
		}
		bs.reported[b.Seq] = b
		bs.mu.Unlock()
		if bs.ctx.Err() != nil {
			bs.remove(b, undelivered) // the job was dropped meanwhile
		}
		bs.x.tasksEnded(bs.job, b.Bundle)
		close(b.reported)
	}
}

// offer publishes the contents of the bundle's directory as a file set. If that fails, the results are
// marked as lost.
func (bs *bundles) offer(b *bundle) {
	var err error
	if !b.created { // no task has files or long outputs
		b.Outputs = b.packed
	}
	if len(b.packed) > 0 {
		if err = b.createDir(); err == nil {
			err = os.WriteFile(filepath.Join(b.dir, sweep.PackName), b.packed, 0o600)
		}
		b.packed = nil
	}

	if b.created {
		b.set.dir = b.dir
	}
	if b.HasWork() {
		b.set.moveToOriginal()
	}
	if err == nil && b.created {
		err = b.collect()
	}
	if err == nil {
		return
	}

	bs.log.Warn("cannot collect task results", "bundle", b.Seq, "error", err)
	b.DropCopies()
	for i := range b.Ended {
		if e := &b.Ended[i].Exit; e.Reason == wire.ExitProgram {
			*e = wire.Exit{Reason: wire.ExitLost, Why: wire.Reason{Code: wire.ReasonResultsUnreadable, Detail: wire.Text(err.Error())}}
		}
	}
}

func (b *bundle) collect() (err error) {
	if b.root, err = os.OpenRoot(b.set.dir); err != nil {
		return err
	}
	found, err := staging.Collect(b.set.ctx, b.root)
	if err != nil {
		return err
	}

	name := b.set.offer(found)
	b.Root = name.Root
	b.Times = name.Times

	if found.Lost > 0 {
		b.noteMissing(found)
	}
	if b.siteOut != nil {
		delivery{b.set, b.root, b.siteOut, b.succeeded()}.start()
	} else if b.Bulky {
		b.Blobs = found.Set.Blobs(b.set.ctx, maxInlineFiles)
	}
	return nil
}

// succeeded returns the tasks whose results are likely to be final.
func (b *bundle) succeeded() (units []wire.OutUnit) {
	for i, e := range b.Ended {
		if e.Exit.OK() && e.Exit.Why.IsZero() && e.Missing == 0 {
			units = append(units, wire.OutUnit{Index: e.Index, Number: b.numbers[i]})
		}
	}
	return units
}

// noteMissing attributes the files that cannot be sent to the tasks that created them.
func (b *bundle) noteMissing(found *staging.Collected) {
	ends := make(map[string]*wire.TaskEnd, len(b.Ended))
	for i := range b.Ended {
		ends[strconv.FormatUint(uint64(b.Ended[i].Index), 10)] = &b.Ended[i]
	}

	unlisted := found.Lost
	for _, s := range found.Skipped {
		dir, name, _ := strings.Cut(s.Name, "/")
		end := ends[dir]
		if end == nil || !s.Reason.Lost() {
			continue
		}
		unlisted--
		end.Missing++
		if len(end.Warnings) < wire.MaxWarnings {
			s.Name = name
			end.Warnings = append(end.Warnings, unsentWarning(s))
		}
	}

	if unlisted > 0 { // the list of skipped files was truncated, so any task may lack files
		for _, end := range ends {
			end.Missing = max(end.Missing, 1)
		}
	}
}

// find returns the result set of a bundle that the launcher has not stored yet, or nil.
func (bs *bundles) find(seq uint64) *resultSet {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b := bs.reported[seq]; b != nil {
		return b.set
	}
	return nil
}

// remove withdraws a reported bundle and deletes its files; see [resultSet.release]. Further calls do nothing.
func (bs *bundles) remove(b *bundle, f fate) {
	bs.removing.Lock()
	defer bs.removing.Unlock()
	bs.mu.Lock()
	removed := bs.reported[b.Seq] == nil
	delete(bs.reported, b.Seq)
	bs.mu.Unlock()
	if removed {
		return
	}

	b.set.withdraw()
	var err error
	if b.root != nil {
		err = b.root.Close()
	}
	if b.created && b.set.original == nil {
		err = errors.Join(err, disk.Remove(b.dir))
	}
	b.set.release(f)
	bs.backlog.remove(len(b.Ended), b.taskDirs)
	if err != nil {
		bs.log.Warn("cannot remove delivered results", "error", err)
	}
}

// close withdraws all bundles, and removes their directory.
func (bs *bundles) close() error {
	bs.mu.Lock()
	if bs.current != nil {
		bs.current.closeTimer.Stop()
	}
	made := bs.created && bs.err == nil
	reported := slices.Collect(maps.Values(bs.reported))
	bs.mu.Unlock()

	for _, b := range reported {
		bs.remove(b, undelivered)
	}
	if !made {
		return nil
	}
	return disk.Remove(bs.dir)
}
