package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/sweep"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Collect downloads the results that the hosts of a run or session store for jobs that no launcher can take over. It
// moves them to where their jobs would have put them. Results that cannot be placed remain in the directory of their
// download, with a warning. It may return both downloads and an error.
func Collect(ctx context.Context, o cleanup.Options, info record.RunInfo, report func(inplace.Line)) ([]cleanup.Download, error) {
	state, err := record.OpenState(o.State)
	if err != nil {
		return nil, err
	}
	downloads, err := cleanup.Collect(ctx, o, info)
	complete := err == nil

	byOut := make(map[string][]*cleanup.Download)
	for i, d := range downloads {
		out := filepath.Dir(d.Dir)
		byOut[out] = append(byOut[out], &downloads[i])
	}

	runs, _ := state.Runs()
	for _, run := range slices.Backward(runs) { // a rerun continues the output directory of an earlier run
		list := byOut[run.Header.Out]
		delete(byOut, run.Header.Out)
		if list == nil {
			continue
		}
		p := placement{
			access:   o,
			state:    state,
			run:      run,
			producer: producer(runs, info.Owner(), run.Header.Out),
			fetched:  list,
			report:   report,
		}
		if err := p.placeAll(ctx, complete); err != nil {
			report(inplace.Line{Warning: true, Text: fmt.Sprintf("cannot add all fetched results to run %s: %v", run.Header.Run, err)})
		}
	}
	return downloads, err
}

// producer returns the ID of the newest run that the session of the given run has executed for an output directory.
func producer(runs []record.RunInfo, session, out string) string {
	for _, run := range slices.Backward(runs) {
		if run.Owner() == session && run.Header.Out == out {
			return run.Header.Run
		}
	}
	return ""
}

// A placement adds fetched results to the output directory of one run.
type placement struct {
	access   cleanup.Options
	state    *record.State
	run      record.RunInfo // the newest run of the directory
	producer string         // ID of the run that made the results
	fetched  []*cleanup.Download
	report   func(inplace.Line)
}

// placeAll places the results. If the run has "--out ." and no more results are expected, it then moves them into
// the project.
func (p placement) placeAll(ctx context.Context, complete bool) error {
	request, err := workload.ReadRequest(p.run.Path)
	if err != nil {
		return err
	}
	spec := request.Spec
	if spec.Earlier != nil {
		spec.Umask = spec.Earlier.Umask
	}
	if spec.Umask == 0 {
		spec.Umask = disk.ProcessUmask()
	}
	out, err := record.LockOut(p.run.Header.Out, spec.Umask)
	if err != nil {
		return err
	}
	defer out.Close()
	out.Disk = p.access.System

	placer := results.Placer{Out: out}
	if at, ok := sites.ParsePath(spec.Out); ok {
		err := p.placeAtSite(ctx, placer, spec.Earlier)
		p.warnNotAtSite(at, spec.Earlier != nil)
		return err
	}

	inPlace, err := inplace.Open(p.run.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if inPlace != nil && len(inPlace.Outputs) > 0 { // a site must not add other files to the project
		placer.Wanted = slices.Concat(inPlace.Outputs, spec.Live)
	}

	failed, ended, err := p.place(ctx, placer, spec.Earlier)
	if spec.Earlier != nil {
		complete = ended
	}
	if err != nil || inPlace == nil || !complete {
		return err
	}
	return inPlace.Put(failed, p.report)
}

// place places the results of workers, or those of tasks if earlier is not nil. It then removes the empty downloads.
func (p placement) place(ctx context.Context, placer results.Placer, earlier *workload.Earlier) (failed map[string]bool, ended bool, err error) {
	if earlier == nil {
		err = p.placeWorkers(ctx, placer)
	} else {
		failed, ended, err = p.placeTasks(ctx, placer, earlier.Sweep)
	}

	for _, d := range p.fetched {
		if sessiondir.RemoveEmptyFetched(d.Dir) {
			d.Dir = placer.Out.Path
		}
	}
	return failed, ended, err
}

// placeAtSite is like place for a run with "--out SITE:/PATH". It skips the results of other sites, which may contain
// code, and those that this machine's file system has altered.
func (p placement) placeAtSite(ctx context.Context, placer results.Placer, earlier *workload.Earlier) error {
	dir, err := cleanup.OpenSiteOut(ctx, p.access, p.run, placer.Out.Umask)
	if err != nil {
		return err
	}
	defer dir.Close()

	p.fetched = slices.DeleteFunc(slices.Clone(p.fetched), func(d *cleanup.Download) bool {
		site, _, _ := strings.Cut(d.Host, "/")
		return site != dir.Path.Site || d.Substitutes > 0
	})
	placer.PutAtSite = dir.Put
	_, _, err = p.place(ctx, placer, earlier)
	return err
}

// warnNotAtSite warns of the downloads that still have results.
func (p placement) warnNotAtSite(at sites.Path, isSweep bool) {
	advice := "copy them there with scp"
	if isSweep {
		advice = "to complete that directory and its table, run zorilla rerun " + p.run.Header.Run
	}
	for _, d := range p.fetched {
		if d.Dir != p.run.Header.Out {
			text := fmt.Sprintf("the results in %s are on this machine, and not in %v", d.Dir, at)
			p.report(inplace.Line{Warning: true, Text: hint.Add(text, advice)})
		}
	}
}

// placeWorkers places the results of each worker's newest attempt. It never replaces results that have been delivered,
// because any site can offer a directory for any worker.
func (p placement) placeWorkers(ctx context.Context, placer results.Placer) error {
	newest := make(map[uint32]uint32)
	delivered := make(map[uint32]uint32) // the attempt whose results the launcher has received completely
	_, err := p.state.History(p.run.Header.Run, func(e record.Event) {
		w, ok := e.Data.(record.WorkerChanged)
		if !ok {
			return
		}

		rank, attempt := uint32(w.Rank), uint32(w.Attempt)
		newest[rank] = max(newest[rank], attempt)
		if w.State == record.WorkerDone && w.Undelivered == nil {
			delivered[rank] = attempt
		}
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(delivered, func(rank, attempt uint32) bool { return attempt < newest[rank] }) // a later pass has repeated the worker

	dirs := make(map[wire.Attempt]string)
	for _, r := range p.fetched {
		for worker, dir := range sessiondir.FetchedWorkers(r.Dir) {
			dirs[worker] = dir
			newest[worker.Rank] = max(newest[worker.Rank], worker.Attempt) // the events may have been lost
		}
	}

	var first error
	for worker, dir := range dirs {
		if worker.Attempt < newest[worker.Rank] {
			continue
		}

		name := record.WorkerName(int(worker.Rank))
		if _, ok := delivered[worker.Rank]; ok || p.wasPlaced(name) {
			p.report(inplace.Line{Warning: true, Text: fmt.Sprintf("%s already has its results, so those in %s are not used", name, dir)})
			continue
		}
		if err := p.placeWorker(ctx, placer, worker, dir); err != nil && first == nil {
			first = fmt.Errorf("%s: %w", name, err)
		}
	}
	return first
}

// placedPrefix begins the name of an empty file in a run's state directory. The file records that [Collect] has placed
// the results of the worker whose name follows.
const placedPrefix = "placed-"

// wasPlaced reports whether an earlier call of [Collect] has placed the results of the named worker.
func (p placement) wasPlaced(name string) bool {
	_, err := os.Lstat(filepath.Join(p.run.Path, placedPrefix+name))
	return err == nil
}

// placeWorker moves the results in dir to the directory of their worker.
func (p placement) placeWorker(ctx context.Context, placer results.Placer, worker wire.Attempt, dir string) error {
	name := record.WorkerName(int(worker.Rank))
	if err := placer.Worker(ctx, worker, dir); err != nil {
		return err
	}
	if err := placer.Out.Sync(name); err != nil {
		return err
	}

	if err := os.WriteFile(filepath.Join(p.run.Path, placedPrefix+name), nil, 0o600); err != nil {
		return err
	}
	return disk.Remove(dir)
}

// placeTasks places the results of the tasks that still lack theirs, and updates the task table. It returns the
// values of [sweep.Fetched.Close].
func (p placement) placeTasks(ctx context.Context, placer results.Placer, list *tasks.Sweep) (failed map[string]bool, ended bool, err error) {
	table, err := sweep.OpenFetched(p.producer, list, placer, func(e record.EventData) {
		if w, ok := e.(record.Warned); ok {
			p.report(inplace.Line{Warning: true, Text: w.Text})
		}
	})
	if err != nil {
		return nil, false, err
	}

	for _, d := range p.fetched {
		table.Add(ctx, d.Dir, d.Host)
	}
	return table.Close(ctx)
}
