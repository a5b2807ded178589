package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxInputMemory limits the bytes of a job's per-task inputs that a pilot holds in memory. Further batches go to the disk.
const maxInputMemory = 16 << 20

// taskInputs holds the per-task input files of one batch. They are fetched while earlier tasks run, and
// removed when the batch's tasks have ended. A batch of small files stays in memory, and each file is written only once,
// into the directory of its task.
type taskInputs struct {
	fetched chan struct{} // closed when the fetch has finished or set err

	// The fetch sets these fields.
	err       error
	dir       string                        // has the marker, and the directory downloadName unless small is set
	small     map[string]staging.SmallFiles // the files of each task, by its index; nil if they are on the disk
	renewedAt int64                         // see [tree.Policy]
	marker    *purgeMarker

	memory   *semaphore.Weighted // the job's [maxInputMemory]
	reserved int64               // the bytes of memory that small has
	users    atomic.Int64        // the tasks that have not ended, and the fetch while it runs
}

// downloadName is the directory to which [staging.Results] downloads a batch. It has a subdirectory for each task.
const downloadName = "worker-0"

// fetchInputs starts to fetch the per-task inputs of b.
func (ts *tasks) fetchInputs(b *wire.Batch, holders []wire.NodeID) *taskInputs {
	in := &taskInputs{fetched: make(chan struct{}), memory: ts.inputMemory}
	in.users.Store(1)
	for _, r := range b.Ranges {
		in.users.Add(int64(r.Count))
	}

	log := ts.results.log
	ts.results.x.running.Go(func() {
		defer close(in.fetched)
		defer in.release(log)
		in.err = in.fetch(ts.ctx, ts.results, &ts.kept, b, holders)
		if in.err != nil {
			log.Warn("cannot download per-task input files", "batch", b.Seq, "error", in.err)
		}
	})
	return in
}

// fetch downloads the files into memory, or else into a new directory for the batch.
func (in *taskInputs) fetch(ctx context.Context, s *bundles, kept *keptInputs, b *wire.Batch, holders []wire.NodeID) (err error) {
	if err := s.ready(); err != nil {
		return err
	}
	in.dir, err = os.MkdirTemp(s.dir, "inputs-") // use a random name: batch numbers restart when another node takes over the sweep
	if err != nil {
		return err
	}

	// Only the primary that has sent the batch has its file set.
	open := s.x.files.openUnless(func() bool {
		current, changed := s.x.primaryOf(s.job)
		return changed && !slices.Contains(holders, current.Source)
	})

	set := staging.Name{Root: b.Root, Times: b.Times}
	request := staging.Request{Job: s.job, Set: set, Holders: holders, Open: open, Timeout: s.x.files.timeout, Log: s.log}
	in.small, err = staging.FetchSmall(ctx, &request, in.reserve)
	if err == nil && in.small == nil {
		err = in.download(ctx, s, kept, request)
	}
	if err != nil {
		return err
	}

	in.renewedAt = s.x.files.purges.renewedAt()
	in.marker, err = in.mark()
	return err
}

// reserve reports whether a batch with the given directories may stay in memory, and if so reserves the bytes.
func (in *taskInputs) reserve(dirs []string, bytes int64) bool {
	if slices.Contains(dirs, sweep.KeptDir) || !in.memory.TryAcquire(bytes) {
		return false
	}
	in.reserved = bytes
	return true
}

// download writes the files to the disk, in the same way as the launcher downloads results.
func (in *taskInputs) download(ctx context.Context, s *bundles, kept *keptInputs, request staging.Request) error {
	root, err := os.OpenRoot(in.dir)
	if err != nil {
		return err
	}
	defer root.Close()
	files := staging.NewResults(root)
	defer files.Close()

	dir := filepath.Join(in.dir, downloadName)
	place := func(name string) string { return kept.place(dir, name) }
	toDisk := staging.ResultRequest{Request: request, Seen: &kept.seen, Place: place, Loans: s.x.Loans}
	if _, err := files.Fetch(ctx, toDisk, 0, 1); err != nil {
		return err
	}

	free, _ := s.x.diskFree(in.dir)
	if err := kept.adopt(dir, free); err != nil {
		s.log.Warn("cannot keep per-task input files for later tasks", "error", err)
	}
	return nil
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

	name := strconv.FormatUint(uint64(index), 10)
	if in.small != nil {
		files := in.small[name]
		i := slices.IndexFunc(files, func(f staging.SmallFile) bool { return f.File.Path == sweep.RefusalName })
		if i >= 0 {
			return refusal(files[i].Data)
		}
		return space.WriteTaskInputs(files, in.renewedAt)
	}

	dir := filepath.Join(in.dir, downloadName, name)
	if reason, err := disk.ReadSmallFile(dir, sweep.RefusalName); err == nil {
		return refusal(reason)
	}

	err := space.AddTaskInputs(ctx, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the task has no inputs of its own
	}
	return err
}

// release records that a task of the batch, or the fetch, no longer needs the files. The last call removes them.
func (in *taskInputs) release(log *slog.Logger) {
	if in.users.Add(-1) > 0 || in.dir == "" {
		return
	}
	in.small = nil
	in.memory.Release(in.reserved)
	if err := disk.Remove(in.dir); err != nil {
		log.Warn("cannot remove per-task input files", "error", err)
	}
}
