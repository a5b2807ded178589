package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// The cost of a copy of the inputs is counted in bytes.
const (
	fileCost      = 32 << 10 // creating and removing a file takes about as long as copying this many bytes
	expensiveCopy = 32 << 20 // copies that cost less are not worth avoiding, however many there are
	expensiveSum  = 64 << 20 // the cost from which the copies beyond the first are worth avoiding
	hugeCopy      = 1 << 30  // the cost from which even a single copy is worth avoiding
)

// An inputSize describes one copy of a job's inputs.
type inputSize struct {
	entries   int64            // files, directories and links
	bytes     int64            // disk space
	large     int64            // the part of bytes in files that the store does not pack
	hardLinks bool             // some inputs are hard links to each other
	parts     map[string]int64 // the cost of each entry of the start directory or of a directory above it, by path
}

// measureInputs returns the size of a copy. The argument start is the directory in which the program starts.
func measureInputs(ctx context.Context, in *staging.Inputs, start string) (inputSize, error) {
	size := inputSize{parts: make(map[string]int64)}
	for f, err := range in.Store.Files(ctx, in.Set) {
		if err != nil {
			return size, err
		}
		if !in.Contains(f) {
			continue
		}

		bytes := f.Size
		for _, c := range f.Chunks {
			if c.IsHole() {
				bytes -= int64(c.Size)
			}
		}
		size.entries++
		size.bytes += (bytes + staging.BlockSize - 1) / staging.BlockSize * staging.BlockSize
		if f.Size > store.SmallFile {
			size.large += bytes
		}
		size.hardLinks = size.hardLinks || f.Inode != 0

		part := f.Path
		for dir := path.Dir(part); dir != "." && !isBelow(start, dir); dir = path.Dir(dir) {
			part = dir
		}
		size.parts[part] += bytes + fileCost
	}
	return size, nil
}

// discountLargeFiles adjusts the size for a file system on which their copies share the blocks of the store.
func (s *inputSize) discountLargeFiles() {
	s.bytes -= s.large
	s.large = 0
}

func (s *inputSize) cost() int64 { return s.bytes + s.entries*fileCost }

// isExpensive reports whether it is worth avoiding copies for the given number of workers.
func (s *inputSize) isExpensive(workers int) bool {
	cost := s.cost()
	return cost >= hugeCopy || (cost >= expensiveCopy && int64(workers-1)*cost >= expensiveSum)
}

// maxNamedInputs limits the inputs in the hint of [inputSize.readOnlyHint].
const maxNamedInputs = 3

// readOnlyHint returns the advice to make the largest inputs read-only, or "" if none is large.
func (s *inputSize) readOnlyHint(start string) string {
	byCost := func(a, b string) int { return cmp.Or(cmp.Compare(s.parts[b], s.parts[a]), cmp.Compare(a, b)) }
	var flags []string
	for _, part := range slices.SortedFunc(maps.Keys(s.parts), byCost) {
		name, err := filepath.Rel(cmp.Or(start, "."), part)
		if s.parts[part] < s.cost()/10 || len(flags) == maxNamedInputs || err != nil {
			break
		}
		flags = append(flags, "--input "+shellquote.Readable(filepath.ToSlash(name)+":ro"))
	}

	if len(flags) == 0 {
		return ""
	}
	return "if the program only reads these inputs, add " + strings.Join(flags, " ")
}

// copyInputs gives a worker its own copy of the job's inputs.
func copyInputs(ctx context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	in := w.inputs
	t := l.attempt
	if t.peersOnPilot > 1 && in.size.isExpensive(t.peersOnPilot) && !sharesFirstWorkersDir(*w, l) {
		w.reviews = append(w.reviews, func(wire.Exit, *taskStream) []string { return adviseReadOnly(in, w.program.Dir) })
	}

	if t.tasks == nil && t.start.Size == 1 {
		return nil, in.files.CopyForOnlyWorker(ctx, w.dir.Root())
	}
	write := func() error { return in.files.Copy(ctx, w.dir.Root()) }
	if t.tasks == nil {
		return nil, write()
	}

	err = in.pacer.copy(ctx, t.tasks, func(copies int64) error {
		if copies > 0 && !hasRoom(l.x, &in.size, copies) {
			return errNoRoom
		}
		if err := write(); copies == 0 || !errors.Is(err, disk.ErrFull) {
			return err
		}
		return errNoRoom
	})
	if err != nil {
		return nil, err
	}
	return func() { in.pacer.copies.Add(-1) }, nil
}

// adviseReadOnly returns the warning about expensive copies, once for each pilot.
func adviseReadOnly(in *jobInputs, start string) []string {
	if in.advised.Swap(true) {
		return nil
	}
	advice := in.size.readOnlyHint(start)
	if advice == "" {
		return nil
	}
	return []string{hint.Add(fmt.Sprintf("each worker needs its own copy of the inputs (%s)", bytesize.Format(in.size.bytes)), advice)}
}

// errNoRoom ends a worker of a sweep whose other workers on the pilot continue.
var errNoRoom = unfitError{errors.New("the host has no room for another copy of the input files"), wire.UnfitFurther}

// hasRoom reports whether another copy of the inputs fits beside the given number. All copies together may take three
// quarters of the space and the inodes that would otherwise be free. The rest is for the results.
func hasRoom(x *Executor, size *inputSize, copies int64) bool {
	fits := func(free, each int64) bool { return free-each >= (free+copies*each)/4 }
	bytes, inodes := x.diskFree(x.Dir.Path)
	return fits(bytes, size.bytes) && fits(inodes, size.entries)
}

// A copyPacer makes the copies of the inputs for a sweep's workers a few at a time. The first workers can then run tasks
// while the others wait, and a copy that would be finished too late is never begun.
type copyPacer struct {
	turns  chan struct{} // a semaphore for the copies in progress
	copies atomic.Int64  // copies that are in use or in progress
	took   atomic.Int64  // the time for the last copy, in nanoseconds
}

// coresPerCopy is the number of cores that one copy of small files can keep busy.
const coresPerCopy = 4

func newTurns() chan struct{} { return make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/coresPerCopy)) }

// copy waits until another copy is useful, and then calls write with the number of other copies. After a success the
// caller must decrement p.copies when the worker has ended.
func (p *copyPacer) copy(ctx context.Context, queue *tasks, write func(others int64) error) error {
	select {
	case p.turns <- struct{}{}:
		defer func() { <-p.turns }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := p.awaitDemand(ctx, queue); err != nil {
		return err
	}

	began := time.Now()
	if err := write(p.copies.Add(1) - 1); err != nil {
		p.copies.Add(-1)
		return err
	}
	p.took.Store(int64(time.Since(began)))
	return nil
}

const (
	quickCopy  = 50 * time.Millisecond // a copy that takes less time is made without regard to the demand
	maxPauses  = 10                    // the longest wait while tasks are queued, in multiples of the time for one copy
	demandPoll = 10                    // checks of the demand during the time for one copy
)

// awaitDemand waits until the existing workers could not finish the queued tasks in the time that it takes to make a
// copy and to remove it.
func (p *copyPacer) awaitDemand(ctx context.Context, queue *tasks) error {
	took := time.Duration(p.took.Load())
	for waited := time.Duration(0); took >= quickCopy && p.copies.Load() > 0; {
		waiting, pause := queue.backlog()
		if waiting > 0 && (time.Duration(waiting)*pause > 2*took || waited > maxPauses*took) {
			break
		}
		if waiting > 0 {
			waited += took / demandPoll
		}
		if !backoff.Sleep(ctx, took/demandPoll) {
			return context.Cause(ctx)
		}
	}
	return nil
}
