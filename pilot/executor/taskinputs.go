package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// taskInputs holds the per-task input files of one batch. They are fetched while earlier tasks run, and
// removed when the batch's tasks have ended.
type taskInputs struct {
	dir     string        // has a subdirectory for each task; valid once fetched is closed
	fetched chan struct{} // closed when the fetch has finished or set err
	err     error
	marker  *purgeMarker // valid like dir

	mu    sync.Mutex
	tasks int // number of tasks that have not ended
}

// fetchInputs starts to fetch the per-task inputs of b.
func (ts *tasks) fetchInputs(b *wire.Batch, holders []wire.NodeID) *taskInputs {
	in := &taskInputs{fetched: make(chan struct{})}
	for _, r := range b.Ranges {
		in.tasks += int(r.Count)
	}
	x := ts.results.x
	x.running.Go(func() {
		defer close(in.fetched)
		if in.err = in.fetch(ts.ctx, ts.results, &ts.kept, b, holders); in.err != nil {
			ts.results.log.Warn("cannot download per-task input files", "batch", b.Seq, "error", in.err)
		}
	})
	return in
}

// fetch downloads the files into a new directory for the batch, in the same way as the launcher downloads
// results.
func (in *taskInputs) fetch(ctx context.Context, s *bundles, kept *keptInputs, b *wire.Batch, holders []wire.NodeID) error {
	if err := s.ready(); err != nil {
		return err
	}

	at, err := os.MkdirTemp(s.dir, "inputs-") // use a random name: batch numbers restart when another node takes over the sweep
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(at)
	if err != nil {
		return err
	}
	defer root.Close()

	in.dir = filepath.Join(at, "worker-0")
	files := staging.NewResults(root)
	defer files.Close()

	// Only the primary that has sent the batch has its file set.
	open := s.x.files.openUnless(func() bool {
		current, changed := s.x.primaryOf(s.job)
		return changed && !slices.Contains(holders, current.Source)
	})

	set := staging.Name{Root: b.Root, Times: b.Times}
	request := staging.Request{Job: s.job, Set: set, Holders: holders, Open: open, Timeout: s.x.files.timeout, Log: s.log}
	place := func(name string) string { return kept.place(in.dir, name) }
	if _, err := files.Fetch(ctx, staging.ResultRequest{Request: request, Seen: &kept.seen, Place: place}, 0, 1); err != nil {
		return err
	}

	free, _ := s.x.diskFree(at)
	if err := kept.adopt(in.dir, free); err != nil {
		s.log.Warn("cannot keep per-task input files for later tasks", "error", err)
	}
	in.marker, err = markTaskInputs(in.dir, s.x.files.purges.renewedAt())
	return err
}

// A refusal is the launcher's reason why a task must not run. The task would fail on any other host too.
type refusal string

func (r refusal) Error() string { return string(r) }

// failure returns the error with which the refusal ends its task.
func (r refusal) failure() error {
	return taskFailure{wire.Exit{Reason: wire.ExitProgram, Code: sweep.RefusalStatus, Why: wire.ReasonOf(r)}}
}

// addTo puts a task's own files into its directory.
func (in *taskInputs) addTo(ctx context.Context, index uint32, space *staging.Workspace) error {
	select {
	case <-in.fetched:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if in.err != nil {
		return fmt.Errorf("download the task's input files: %w", in.err)
	}

	if in.marker.isGone() {
		return errPurged
	}

	dir := filepath.Join(in.dir, strconv.FormatUint(uint64(index), 10))
	if reason, err := disk.ReadSmallFile(dir, sweep.RefusalName); err == nil {
		return refusal(reason)
	}

	err := space.AddTaskInputs(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the task has no inputs of its own
	}
	return err
}

// ended records that a task of the batch no longer needs its files. After the last task it removes the
// batch's directory.
func (in *taskInputs) ended() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.tasks--
	if in.tasks > 0 || in.dir == "" {
		return nil
	}
	return disk.Remove(filepath.Dir(in.dir))
}
