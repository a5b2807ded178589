package executor

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
	"github.com/zorilla-grid/zorilla/pilot/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

// bundles hold what the ended tasks of a job have left, until it is at home. Each is a directory
// with one for each of its tasks.
type bundles struct {
	x   *Executor
	job wire.JobID
	ctx context.Context
	dir string
	log *slog.Logger

	mu      sync.Mutex
	err     error          // why there is no directory
	made    bool           // the directory
	first   time.Time      // when the first task had ended
	filled  *bundle        // nil: the last one is closed
	last    uint64         // number of the newest
	closed  []*bundle      // to be told of, in order
	telling bool           // a goroutine does that
	told    []*bundle      // not at home yet
	hub     *core.Handover // that gets those; nil: none does
	handing int            // goroutines that hand them over
	looked  time.Time      // at the disk
	full    bool           // it was then
}

// bundle is one of them.
type bundle struct {
	wire.Bundle
	dir    string
	made   bool        // the directory
	times  []time.Time // at which the tasks ended
	bytes  int64
	packed []byte // short outputs of its tasks
	due    *time.Timer
	begun  []*taskOutputs     // of slots that have begun a task in its directory
	set    *staging.Collected // for a home elsewhere; nil: none
	root   *os.Root           // that it reads
	handed bool               // the hub has it, or will soon
}

func newBundles(ctx context.Context, x *Executor, job wire.JobID) *bundles {
	return &bundles{x: x, job: job, ctx: ctx, dir: x.Dir.Own("tasks-" + job.Short()), log: x.Log.With("job", job.Short())}
}

// ready makes the directory.
func (s *bundles) ready() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.made {
		s.made, s.err = true, os.Mkdir(s.dir, 0o700)
	}
	return s.err
}

// leastRoom is how much stays free on the disk while results wait for home.
const leastRoom = 512 << 20

const roomPause = time.Second // between two looks at the disk

// awaitRoom waits while results that home has not taken fill the disk.
func (s *bundles) awaitRoom(ctx context.Context) {
	for told := false; ; told = true {
		s.mu.Lock()
		look := len(s.told) > 0 && time.Since(s.looked) >= roomPause
		if look {
			s.looked = time.Now()
		}
		s.full = s.full && len(s.told) > 0
		full := s.full
		s.mu.Unlock()
		if look {
			free, err := s.x.diskFree(s.dir)
			full = err == nil && free < leastRoom
			s.mu.Lock()
			s.full = full
			s.mu.Unlock()
		}
		if !full {
			return
		}
		if !told {
			s.log.Warn("results that wait for home fill the disk; no task begins")
		}
		select {
		case <-time.After(roomPause):
		case <-ctx.Done():
			return
		}
	}
}

// left is what a task has left.
type left struct {
	dir    string // with files; "" if there are none
	bytes  int64  // in its outputs there
	packed []byte // short outputs, as [sweep.Output] has them
	lost   int    // things that cannot come home
}

// add puts the end of a task into a bundle, with what the task has left.
func (s *bundles) add(end wire.TaskEnd, what left) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.first.IsZero() {
		s.first = now
	}
	b := s.filled
	if b == nil {
		s.last++
		b = &bundle{Bundle: wire.Bundle{Seq: s.last}, dir: filepath.Join(s.dir, strconv.FormatUint(s.last, 10))}
		b.due = time.AfterFunc(sweep.BundleWait(now.Sub(s.first)), func() { s.finish(b) })
		s.filled = b
	}
	b.bytes += what.bytes + int64(len(what.packed))
	b.packed = append(b.packed, what.packed...)
	b.Missing += uint32(what.lost)
	if what.dir != "" {
		if err := b.take(what.dir, end.Index); err != nil {
			s.log.Warn("results of a task lost", "task", end.Index, "error", err)
			end.Exit = wire.Exit{Reason: wire.ExitLost, Text: wire.Reason("its results could not be kept: " + err.Error())}
			scratch.Remove(what.dir) //nolint:errcheck // the worker will tell, as it wants to make it anew
		}
	}
	b.Ended, b.times = append(b.Ended, end), append(b.times, now)
	if len(b.Ended) == wire.MaxEnded || b.bytes >= sweep.BundleBytes {
		s.finishLocked(b)
	}
}

// make makes the directory.
func (b *bundle) make() error {
	if b.made {
		return nil
	}
	err := os.Mkdir(b.dir, 0o700)
	b.made = err == nil
	return err
}

func (b *bundle) take(dir string, index uint32) error {
	if err := b.make(); err != nil {
		return err
	}
	if to := b.taskDir(index); to != dir {
		return syscall.Rename(dir, to)
	}
	return nil
}

func (b *bundle) taskDir(index uint32) string {
	return filepath.Join(b.dir, strconv.FormatUint(uint64(index), 10))
}

// placeFor returns the directory that a task will have if it ends before the bundle that is being filled is
// closed; "" if there is no such bundle.
func (s *bundles) placeFor(o *taskOutputs, index uint32) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.filled
	if b == nil || !b.made {
		return ""
	}
	if !slices.Contains(b.begun, o) {
		b.begun = append(b.begun, o)
	}
	return b.taskDir(index)
}

// idle tells that a worker has nothing to do: no more results will follow soon.
func (s *bundles) idle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filled != nil {
		s.finishLocked(s.filled)
	}
}

func (s *bundles) finish(b *bundle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filled == b {
		s.finishLocked(b)
	}
}

// finishLocked has the core told of a bundle.
func (s *bundles) finishLocked(b *bundle) {
	b.due.Stop()
	s.filled = nil
	s.closed = append(s.closed, b)
	if !s.telling {
		s.telling = true
		s.x.running.Go(s.tell)
	}
}

// tell tells the core of all bundles that are closed.
func (s *bundles) tell() {
	for {
		s.mu.Lock()
		if len(s.closed) == 0 {
			s.telling = false
			s.mu.Unlock()
			return
		}
		b := s.closed[0]
		s.closed = s.closed[1:]
		s.mu.Unlock()
		for _, o := range b.begun {
			if err := o.moveOut(b); err != nil {
				s.log.Warn("outputs of a task lost", "error", err)
			}
		}
		if p := s.x.Preemption; p != nil {
			for i := range b.Ended {
				b.Ended[i].Exit = p.explain(s.ctx, b.Ended[i].Exit, b.times[i], b.Ended[i].Took)
			}
		}
		s.offer(b)
		s.mu.Lock()
		s.told = append(s.told, b) // from now on it may be handed over
		s.mu.Unlock()
		if s.ctx.Err() != nil {
			s.forget(b.Seq) // the job was dropped meanwhile
		}
		s.x.tasksEnded(s.job, b.Bundle)
		s.handMore()
	}
}

// offer makes what is in a bundle's directory a file set, or says where it lies when home is on
// this machine.
func (s *bundles) offer(b *bundle) {
	var err error
	if len(b.packed) > 0 {
		if err = b.make(); err == nil {
			err = os.WriteFile(filepath.Join(b.dir, sweep.PackName), b.packed, 0o600)
		}
		b.packed = nil
	}
	switch {
	case err != nil:
	case !b.made:
	case s.x.Environment.desktop:
		b.Place = b.dir
	default:
		err = s.collect(b)
	}
	if err == nil {
		return
	}
	s.log.Warn("results of tasks lost", "bundle", b.Seq, "error", err)
	for i := range b.Ended {
		if e := &b.Ended[i].Exit; e.Reason == wire.ExitProgram {
			*e = wire.Exit{Reason: wire.ExitLost, Text: wire.Reason("its results could not be read: " + err.Error())}
		}
	}
}

func (s *bundles) collect(b *bundle) (err error) {
	if b.root, err = os.OpenRoot(b.dir); err != nil {
		return err
	}
	found, err := staging.Collect(s.ctx, b.root, nil, nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	b.set = found
	s.mu.Unlock()
	s.x.Agent.Library().Add(s.job, found.Set)
	name := found.Set.Name()
	b.Root, b.Times = name.Root, name.Times
	b.Missing += uint32(found.Lost)
	return nil
}

// forget removes the bundles up to one that is at home.
func (s *bundles) forget(seq uint64) {
	s.mu.Lock()
	n := slices.IndexFunc(s.told, func(b *bundle) bool { return b.Seq > seq })
	if n < 0 {
		n = len(s.told)
	}
	gone := slices.Clone(s.told[:n])
	s.told = slices.Delete(s.told, 0, n)
	s.mu.Unlock()
	for _, b := range gone {
		if err := s.remove(b); err != nil {
			s.log.Warn("results that are at home not removed", "error", err)
		}
	}
}

func (s *bundles) remove(b *bundle) (err error) {
	if b.set != nil {
		s.x.Agent.Library().Remove(s.job, b.set.Set)
	}
	if b.root != nil {
		err = b.root.Close()
	}
	if b.made {
		err = errors.Join(err, scratch.Remove(b.dir))
	}
	return err
}

// close removes everything.
func (s *bundles) close() error {
	s.mu.Lock()
	if s.filled != nil {
		s.filled.due.Stop()
	}
	made := s.made && s.err == nil
	s.mu.Unlock()
	s.forget(s.last)
	if !made {
		return nil
	}
	return scratch.Remove(s.dir)
}
