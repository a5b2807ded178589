package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Fetched passes the results that "zorilla attach" has fetched for an ended sweep to a [recorder]. A fetched directory
// takes the place of the pilot: it keeps each result until that has been recorded.
type Fetched struct {
	table    *table
	files    results.Placer
	recorder *recorder

	staged []stagedTask // by the sequence number of the bundle

	mu  sync.Mutex
	err error // the first failure
}

// A stagedTask is a bundle with the results of one task.
type stagedTask struct {
	*bundle
	original string // the task's directory in the fetched directory
}

// OpenFetched opens the task table of an ended sweep. Run is the ID of the run that made the results. The caller must
// call [Fetched.Close].
func OpenFetched(run string, list *tasks.Sweep, files results.Placer, emit func(record.EventData)) (*Fetched, error) {
	out := files.Out
	dir, err := results.Open(out, list)
	if err != nil {
		return nil, err
	}

	f := &Fetched{table: &table{tasks: list, dir: dir, out: out.Path}, files: files}
	follower, log := follow.New(follow.Config{}), slog.New(slog.DiscardHandler)
	f.recorder = &recorder{
		run:    run,
		job:    &workload.Job{Sweep: list, HideTaskOutput: true},
		table:  f.table,
		pass:   newPass(),
		parked: new(parkedTasks),
		placer: &placer{
			table:      f.table,
			umask:      out.Umask,
			outputs:    endedOutputs{f},
			follower:   follower,
			log:        log,
			hasSiteOut: files.PutAtSite != nil,
		},
		follower: follower,
		warnings: attempt.NewWarnings(emit),
		diagnose: func(wire.Exit, []byte) string { return "" }, // a diagnosis needs the resolved job
		take:     func(e core.TasksDone) *bundle { return f.staged[e.Bundle.Seq].bundle },
		origin:   time.Now,
		sync:     out.Sync,
		setRows:  f.setRows,
		release:  f.release,
		emit:     emit,
		log:      log,
		failed:   make(map[int]bool),
	}
	return f, nil
}

// Add records the results in a fetched directory for the tasks that still lack theirs. Holder is SITE or SITE/HOST.
// Results that cannot be recorded remain in the directory, and [Fetched.Close] returns the first error.
func (f *Fetched) Add(ctx context.Context, dir, holder string) {
	site, host, _ := strings.Cut(holder, "/")
	indexOf, seen := f.table.tasks.Indexer(), make(map[int]bool)

	var list []core.TasksDone
	f.staged = nil
	for from, t := range sessiondir.FetchedTasks(dir) {
		index := indexOf(int(t.Number))
		if index < 0 || seen[index] || !lacksResults(f.table.dir.Row(index)) {
			continue
		}
		seen[index] = true

		end := endOf(t, index)
		b, err := f.stage(ctx, end, from)
		if err != nil {
			f.fail(fmt.Errorf("%s: %w", f.table.dirName(end.Index), err))
			continue
		}
		b.set.ID.Seq = uint64(len(f.staged))
		list = append(list, core.TasksDone{
			Peer:   wire.Peer{Site: site, Name: host},
			Bundle: wire.Bundle{Seq: b.set.ID.Seq, Ended: []wire.TaskEnd{end}},
		})
		f.staged = append(f.staged, stagedTask{b, from})
	}
	f.recorder.commit(ctx, list)
}

// lacksResults reports whether a task has no results, or failed because they were incomplete or lost. Otherwise it
// has run again, and the newer attempt counts.
func lacksResults(row tasks.Row) bool {
	return !row.State.Ended() || row.State == tasks.Failed && row.Exit == record.ExitSites
}

// stage returns a bundle with the files in from, as a [receiver] would have downloaded it.
func (f *Fetched) stage(ctx context.Context, end wire.TaskEnd, from string) (*bundle, error) {
	started := taskOutput{Output: coresweep.Output{Index: end.Index, Attempt: end.Attempt}}
	b := &bundle{part: f.table.dir.Part(), outputs: map[uint32]taskOutput{end.Index: started}}
	if err := b.createPart(); err != nil {
		return nil, err
	}

	listed := func(name string) {
		if f.files.PutAtSite != nil && name != sessiondir.DeliveredName {
			b.set.AtSite = append(b.set.AtSite, fmt.Sprintf("%d/%s", end.Index, name))
		}
	}
	if err := f.files.Task(ctx, from, b.taskDir(end.Index), listed); err != nil {
		return nil, err
	}
	return b, b.readOutputs()
}

func (f *Fetched) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = cmp.Or(f.err, err)
}

func (f *Fetched) setRows(rows map[int]tasks.Row) {
	if err := f.table.dir.Set(rows); err != nil {
		f.fail(err)
		f.staged = nil // the originals must remain
	}
}

// release removes the originals of the recorded results.
func (f *Fetched) release([]core.TasksDone) {
	for _, t := range f.staged {
		if t.undelivered == nil {
			f.fail(disk.Remove(t.original))
		}
	}
}

// Close closes the task table, and copies it to the output directory at a site. If all tasks have ended, it returns the
// names of the failed tasks' directories.
func (f *Fetched) Close(ctx context.Context) (failed map[string]bool, ended bool, err error) {
	f.recorder.warnings.Summarize()
	failed, ended = f.table.failedDirs()

	err = f.table.dir.Close()
	if err == nil && f.files.PutAtSite != nil {
		err = f.files.PutAtSite(ctx, tasks.TableName, map[string]string{".": filepath.Join(f.table.out, tasks.TableName)})
	}
	return failed, ended, errors.Join(f.err, err)
}

// endedOutputs is the [destination] of an ended run. It has no hub, and does not wait for disk space.
type endedOutputs struct{ *Fetched }

func (endedOutputs) PlaceTask(d *results.Dir, index int, from string) error {
	return d.Place(index, from)
}

func (o endedOutputs) PlaceAtSite(ctx context.Context, set *results.ResultSet, list []wire.TaskNumber) error {
	b, index := o.staged[set.ID.Seq], list[0].Index
	if sessiondir.WasDelivered(b.original) {
		return nil
	}

	files := make(map[string]string)
	if b.outputs[index].hasDir {
		files["."] = b.taskDir(index)
	}
	return o.files.PutAtSite(ctx, o.table.dirName(index), files)
}

func (endedOutputs) Retry(_ context.Context, write func() (int64, error)) error {
	_, err := write()
	return err
}

func (o endedOutputs) Park(_ context.Context, set *results.ResultSet, why error) record.Undelivered {
	o.fail(fmt.Errorf("%s: %w", tasks.Name(int(set.Tasks[0].Number)), why))
	return record.Undelivered{}
}
