package sweep

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging"
)

const testSession = "aaaaaaaa"

var (
	testPilot = wire.Peer{ID: wire.NodeID{1}, Role: wire.RolePilot, Site: "lab", Name: "node1"}
	exitOK    = wire.Exit{Reason: wire.ExitProgram}
)

// A fakePilot implements [results.Holders] for a pilot that has one bundle of results.
type fakePilot struct {
	files   *staging.Set // nil if the pilot cannot be reached
	serving sync.WaitGroup
}

func (p *fakePilot) OpenFetch(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
	files := p.files
	if files == nil {
		return nil, errors.New("connection lost")
	}
	here, there := staging.NewPipe()
	p.serving.Go(func() {
		staging.Serve(context.WithoutCancel(ctx), there, func(wire.JobID) (staging.Source, error) { return files, nil })
	})
	return here, nil
}

func (*fakePilot) Locate(context.Context, wire.NodeID) (results.Location, error) {
	site := &sites.Site{Name: testPilot.Site, URLs: []*url.URL{{Scheme: "ssh", Host: "head"}}}
	return results.Location{Role: wire.RolePilot, Site: site, HeldOn: testPilot.Name, HeldIn: "/scratch/s-" + testSession}, nil
}

func (*fakePilot) ExpectResults() {}

// idleDemand is the demand of a session that needs no more pilots.
type idleDemand struct{ demand }

func (idleDemand) Untried(map[string][]string, map[string]bool) time.Duration { return 0 }
func (idleDemand) NoteProgress(string, string)                                {}

// A liveSweep is a [Run] that receives results from one pilot. It runs in a synctest bubble.
//
// When the run lets the pilot delete a bundle, the liveSweep checks that the results would survive a power failure.
type liveSweep struct {
	*Run
	t     *testing.T
	disk  *disktest.Disk
	pilot fakePilot

	sent     map[uint32]string // the result file that each task has sent, by index; empty if it has none
	released []uint32          // the tasks that the run has reported as recorded, by index
	unstored []uint32          // those of released that the pilot must not delete
	close    func()            // closes the run; may be called again
}

func startSweep(t *testing.T, job *workload.Job) *liveSweep {
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	dir, err := state.Create(record.Header{Run: testSession})
	must(t, err)
	events := record.NewEmitter(testSession, dir.Journal, nil)

	s := &liveSweep{t: t, disk: disktest.New(t, job.Out), sent: make(map[uint32]string)}
	out := lockOut(t, job, s.disk)
	log := slog.New(slog.DiscardHandler)
	outputs := results.NewOutputs(results.Config{Out: out, Holders: &s.pilot, Attachable: true, Events: events, Log: log})

	s.Run = newRun(t.Context(), openIn(t, job, out), kind.Env{
		Record:    dir,
		Out:       out,
		Agent:     agent.New(s.disk, nil, nil),
		Outputs:   outputs,
		Follower:  follow.New(follow.Config{}),
		Events:    events,
		Warnings:  attempt.NewWarnings(ignore),
		Explainer: failure.NewExplainer(failure.Job{}),
		Log:       log,
	})
	s.hosts.demand = idleDemand{}
	s.hosts.do = func(func(mono.Instant, *core.Node)) {}
	s.recorder.release = s.checkRelease

	s.close = sync.OnceFunc(s.Close)
	t.Cleanup(func() {
		s.close()
		outputs.Close()
		s.pilot.serving.Wait()
		events.Close()
		dir.Close()
	})
	return s
}

// lockOut opens the output directory of a job on a disk, until the test ends.
func lockOut(t *testing.T, job *workload.Job, disk *disktest.Disk) *record.Out {
	out, err := record.LockOut(job.Out, 0)
	must(t, err)
	t.Cleanup(func() { out.Close() })
	out.Disk = disk
	return out
}

// printed returns the stdout of the task with the given index.
func printed(index uint32) string { return fmt.Sprintf("output of %d\n", index) }

// offer makes the pilot hold a bundle. Each task has printed a line. It also has a result file with the given content,
// unless that is empty.
func (s *liveSweep) offer(result string, ended ...wire.TaskEnd) core.Collect {
	var pack []byte
	files := make(map[string]string)
	for i := range ended {
		t := &ended[i]
		t.Attempt = 1
		pack = (&coresweep.Output{Index: t.Index, Attempt: 1, Stdout: []byte(printed(t.Index))}).Append(pack)
		files[fmt.Sprint(t.Index, "/result")] = result
		s.sent[t.Index] = result
	}

	c := core.Collect{Node: testPilot.ID, Bundle: wire.Bundle{Seq: 1, Ended: ended}}
	if result == "" {
		c.Bundle.Outputs = pack
		return c
	}

	dir := s.t.TempDir()
	files[coresweep.PackName] = string(pack)
	disktest.Write(s.t, dir, files)
	root, err := os.OpenRoot(dir)
	must(s.t, err)
	s.t.Cleanup(func() { root.Close() })
	found, err := staging.Collect(s.t.Context(), root)
	must(s.t, err)

	s.pilot.files = found.Set
	c.Bundle.Root = found.Set.Root()
	c.Bundle.Times = found.Set.Name().Times
	return c
}

// apply passes an event of the primary to the run, and waits until that has handled it.
func (s *liveSweep) apply(e core.Event) {
	s.Event(e)
	s.queue.flush(s.t.Context())
}

// deliver lets the run download a bundle, and the primary accept all its tasks. The arguments are those of offer.
func (s *liveSweep) deliver(result string, ended ...wire.TaskEnd) {
	c := s.offer(result, ended...)
	must(s.t, s.Collect(s.t.Context(), c))
	s.apply(core.TasksDone{Peer: testPilot, Bundle: c.Bundle})
}

func (s *liveSweep) checkRelease(list []core.TasksDone, isStored []bool) {
	for i, e := range list {
		for _, t := range e.Bundle.Ended {
			s.released = append(s.released, t.Index)
			if !isStored[i] {
				s.unstored = append(s.unstored, t.Index)
				continue
			}
			if err := checkStored(s.job.Out, s.table.tasks, t.Index, s.sent[t.Index]); err != nil {
				s.t.Errorf("the pilot may delete results that are not stored: %v", err)
			}
			if err := checkStored(s.disk.Synced(), s.table.tasks, t.Index, s.sent[t.Index]); err != nil {
				s.t.Errorf("the pilot may delete results that a power failure would lose: %v", err)
			}
		}
	}
}

// checkStored returns an error unless an output directory has the row, the stdout and the result file of a task.
func checkStored(out string, list *tasks.Sweep, index uint32, result string) error {
	name := tasks.Name(list.Number(int(index)))
	table, err := results.ReadTable(out, list)
	if err != nil {
		return err
	}
	defer table.Close()
	packed, err := results.NewPacked(out).Output(int(index))
	if err != nil {
		return err
	}

	stdout := string(packed.Stdout) + disktest.Read(out, name+"/stdout")
	switch file := disktest.Read(out, name+"/result"); {
	case !table.State(int(index)).Ended():
		return fmt.Errorf("%s has no row", name)
	case stdout != printed(index):
		return fmt.Errorf("%s has the stdout %q, want %q", name, stdout, printed(index))
	case file != result:
		return fmt.Errorf("%s has the result %q, want %q", name, file, result)
	}
	return nil
}

// succeeded returns the ends of the first n tasks.
func succeeded(n int) (ended []wire.TaskEnd) {
	for index := range uint32(n) {
		ended = append(ended, wire.TaskEnd{Index: index, Exit: exitOK})
	}
	return ended
}

// wantLeftAtSite checks that the first task, and no other, has no row because its results remain at the pilot.
func (s *liveSweep) wantLeftAtSite() {
	s.t.Helper()
	s.close()
	if row := s.table.dir.Row(0); row.State != tasks.Waiting || !slices.Equal(s.unstored, []uint32{0}) {
		s.t.Errorf("the task has the row %+v, and the pilot retains %v; want a waiting task that is retained", row, s.unstored)
	}
	if c := s.outcome.Conclude(); c.Missing == nil || len(c.Undelivered) != 1 || c.Undelivered[0].Tasks != "10" {
		s.t.Errorf("got the conclusion %+v, want the location of the missing task 10", c)
	}
}

func TestResultsAreSyncedBeforeRelease(t *testing.T) {
	for name, tt := range map[string]struct {
		result   string
		tasks    int
		packLogs bool
		hasOlder bool
	}{
		"files":                  {result: "new", tasks: 2},
		"no files":               {tasks: 2},
		"packed logs":            {tasks: 2, packLogs: true},
		"packed logs and files":  {result: "new", tasks: 2, packLogs: true},
		"last tasks":             {result: "new", tasks: 3},
		"older files":            {result: "new", tasks: 1, hasOlder: true},
		"only older files":       {tasks: 1, hasOlder: true},
		"packed and older files": {tasks: 1, packLogs: true, hasOlder: true},
	} {
		t.Run(name, func(t *testing.T) {
			disktest.EachFailure(t, func(t *testing.T, n int) (disk *disktest.Disk) {
				synctest.Test(t, func(t *testing.T) {
					job := newSweep(t)
					job.Sweep.PackLogs = tt.packLogs
					if tt.hasOlder {
						disktest.Write(t, job.Out, map[string]string{"task-10/result": "old"})
					}
					s := startSweep(t, job)
					s.disk.FailAt(n)
					s.deliver(tt.result, succeeded(tt.tasks)...)

					done := s.table.dir.Count(tasks.Done)
					retained := len(s.unstored)
					if done+retained != tt.tasks || len(s.released) != tt.tasks {
						t.Errorf("of %d tasks, %d are done, %d retained and %d released", tt.tasks, done, retained, len(s.released))
					}
					if retained > 0 && !s.disk.HasFailed() {
						t.Error("results are retained although the disk works")
					}
					disk = s.disk
				})
				return disk
			})
		})
	}
}

// A brokenDestination cannot store results.
type brokenDestination struct {
	destination
	atSite bool // the output directory at a site is broken, and not the one on this machine
}

func (d brokenDestination) PlaceTask(dir *results.Dir, index int, from string) error {
	if d.atSite {
		return d.destination.PlaceTask(dir, index, from)
	}
	return os.ErrPermission
}

func (brokenDestination) PlaceAtSite(context.Context, *results.ResultSet, []wire.OutUnit) error {
	return os.ErrPermission
}

func TestUnstoredResultsStayAtSite(t *testing.T) {
	for name, damage := range map[string]func(*liveSweep){
		"the run ends first":       func(s *liveSweep) { s.env.Outputs.StopReceiving() },
		"the files are not synced": func(s *liveSweep) { s.disk.FailAt(1) },
		"the rows are not synced": func(s *liveSweep) {
			s.env.Outputs.StopWaiting()
			write := s.recorder.setRows
			s.recorder.setRows = func(rows map[int]tasks.Row) error {
				s.disk.FailAt(1)
				return write(rows)
			}
		},
		"the files are not moved": func(s *liveSweep) {
			s.recorder.placer.outputs = brokenDestination{destination: s.env.Outputs}
		},
		"the files are not moved at the site": func(s *liveSweep) {
			s.recorder.placer.hasSiteOut = true
			s.recorder.placer.outputs = brokenDestination{destination: s.env.Outputs, atSite: true}
		},
		"the packed logs are not written": func(s *liveSweep) {
			s.table.tasks.PackLogs = true
			must(s.t, s.env.Out.Root.Mkdir(coresweep.PackName, 0o700))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSweep(t, newSweep(t))
				damage(s)
				s.deliver("result", succeeded(1)...)
				s.wantLeftAtSite()
			})
		})
	}
}

// The primary repeats the tasks of a bundle whose download fails. Otherwise it would accept them without their files.
func TestFailedDownloadIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		c := s.offer("result", succeeded(1)...)
		s.pilot.files = nil
		if s.Collect(t.Context(), c) == nil {
			t.Error("Collect has succeeded without the files")
		}
	})
}

// The primary may reject a task of a downloaded bundle, because another attempt counts.
func TestRejectedTaskIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		s.deliver("first", succeeded(1)...)

		c := s.offer("second", succeeded(2)...)
		must(t, s.Collect(t.Context(), c))
		c.Bundle.Ended = c.Bundle.Ended[1:]
		s.apply(core.TasksDone{Peer: testPilot, Bundle: c.Bundle})

		must(t, checkStored(s.job.Out, s.job.Sweep, 0, "first"))
		must(t, checkStored(s.job.Out, s.job.Sweep, 1, "second"))
	})
}

func TestIncompleteResultsAreRetained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		s.deliver("result", wire.TaskEnd{Index: 0, Exit: exitOK}, wire.TaskEnd{Index: 1, Exit: exitOK, Missing: 1})
		s.close()

		if row := s.table.dir.Row(1); row.Exit != record.ExitSites || row.State != tasks.Failed {
			t.Errorf("got the row %+v, want a failed task", row)
		}
		if c := s.outcome.Conclude(); len(c.Undelivered) != 1 || c.Undelivered[0].Path == "" || c.Undelivered[0].Attachable {
			t.Errorf("the run reports %+v; want the place of the incomplete task", c.Undelivered)
		}
	})
}

// Only a program that has exited with status 0 is done. Attach records the same row as a live run, from the results
// that the host has retained.
func TestRowOfEachExit(t *testing.T) {
	overMemory := wire.Reason{Code: wire.ReasonOverMemory}
	for name, tt := range map[string]struct {
		exit   wire.Exit
		status int
	}{
		"success":               {exitOK, 0},
		"failure":               {wire.Exit{Reason: wire.ExitProgram, Code: 7}, 7},
		"signal":                {wire.Exit{Reason: wire.ExitProgram, Signal: 15}, 143},
		"a child lacked memory": {wire.Exit{Reason: wire.ExitProgram, Why: overMemory}, 137},
		"time limit":            {wire.Exit{Reason: wire.ExitLimit}, 124},
		"no program":            {wire.Exit{Reason: wire.ExitStartFailed}, 127},
		"no inputs":             {wire.Exit{Reason: wire.ExitStagingFailed}, record.ExitSites},
		"killed by its pilot":   {wire.Exit{Reason: wire.ExitKilled}, record.ExitSites},
		"lost":                  {wire.Exit{Reason: wire.ExitLost}, record.ExitSites},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := wire.TaskEnd{Index: 1, Exit: tt.exit, Took: 2 * time.Second, Usage: wire.Usage{CPU: time.Second, Memory: 1 << 20}}
				want := tasks.Row{
					State:   tasks.Failed,
					Exit:    tt.status,
					Seconds: 2,
					Site:    testPilot.Site,
					Host:    testPilot.Name,
					Result:  tasks.LastLine([]byte(printed(1))),
					Usage:   tasks.Usage{CPU: 1, Memory: 1 << 20},
					Run:     "run",
				}
				if tt.status == 0 {
					want.State = tasks.Done
				}

				s := startSweep(t, newSweep(t))
				s.deliver("", end)
				if got := s.table.dir.Row(1); got != want {
					t.Errorf("the run records %+v, want %+v", got, want)
				}
			})
		})
	}
}

func TestConclusion(t *testing.T) {
	failing := wire.TaskEnd{Index: 2, Exit: wire.Exit{Reason: wire.ExitProgram, Code: 1}}
	for name, tt := range map[string]struct {
		ended    []wire.TaskEnd
		complete bool
		unmoved  []string // the directories that "--out ." leaves out
	}{
		"all done":   {ended: succeeded(3), complete: true},
		"one failed": {ended: append(succeeded(2), failing), unmoved: []string{"task-30"}},
		"one waits":  {ended: succeeded(2)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSweep(t, newSweep(t))
				var err error
				s.snapshot, err = openSnapshot(s.job, s.env.Record.Path, nil, ignore)
				must(t, err)
				must(t, s.snapshot.files.Save(s.snapshot.data, new(inputs.Index)))
				s.deliver("", tt.ended...)
				s.close()

				if _, err := s.snapshot.files.ReadIndex(); (err != nil) != tt.complete {
					t.Errorf("reading the saved inputs: got %v, want them to remain while a rerun needs them", err)
				}
				if c := s.outcome.Conclude(); (c.Missing == nil) != tt.complete || c.Unwritten != nil {
					t.Errorf("got the conclusion %+v; want complete results: %v", c, tt.complete)
				}
				p, mayMove := s.Placement(nil)
				if mayMove != (len(tt.ended) == 3) || !slices.Equal(slices.Sorted(maps.Keys(p.Unsuccessful)), tt.unmoved) {
					t.Errorf("got the placement %+v, %v; want all but %v, once no task waits", p, mayMove, tt.unmoved)
				}
			})
		})
	}
}

// A run reports a table that it could not write at its end, and loses no row.
func TestLastWriteOfTable(t *testing.T) {
	disktest.EachFailure(t, func(t *testing.T, n int) (disk *disktest.Disk) {
		synctest.Test(t, func(t *testing.T) {
			s := startSweep(t, newSweep(t))
			s.deliver("", succeeded(1)...)
			s.disk.FailAt(n)
			s.close()

			if err := s.outcome.Conclude().Unwritten; (err != nil) != s.disk.HasFailed() {
				t.Errorf("got the error %v; a sync has failed: %v", err, s.disk.HasFailed())
			}
			must(t, checkStored(s.job.Out, s.job.Sweep, 0, ""))
			disk = s.disk
		})
		return disk
	})
}

// The events about a task may be handled in one batch, and the last one counts.
func TestRequeuedTaskWaitsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		c := s.offer("", succeeded(2)...)
		must(t, s.Collect(t.Context(), c))
		s.Run.apply([]core.Event{core.TasksDone{Peer: testPilot, Bundle: c.Bundle}, core.TasksRequeued{Ended: succeeded(1)}})

		if missing := s.table.dir.Missing(); !slices.Equal(missing, []wire.Range{{First: 0, Count: 1}, {First: 2, Count: 1}}) {
			t.Errorf("the tasks %v are missing, want the first and the last", missing)
		}
	})
}

// A task that runs out of memory gets another pass, and a failure in an earlier pass fails the sweep.
func TestPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := newSweep(t)
		spec.Memory = 2 << 30
		spec.MaxMemory = 3 << 30
		s := startSweep(t, spec)
		s.deliver("",
			wire.TaskEnd{Index: 0, Exit: exitOK},
			wire.TaskEnd{Index: 1, Exit: wire.Exit{Reason: wire.ExitKilled, Why: wire.Reason{Code: wire.ReasonOverMemory}}},
			wire.TaskEnd{Index: 2, Exit: wire.Exit{Reason: wire.ExitProgram, Code: 7}})

		ok := core.JobEnded{Outcome: job.OK}
		next := s.NextPass(ok)
		if next == nil || next.Memory != spec.MaxMemory || !slices.Equal(next.Tasks, []uint32{1}) {
			t.Fatalf("got the pass %+v, want the second task with the upper bound", next)
		}
		if row := s.table.dir.Row(1); row.State != tasks.Waiting {
			t.Errorf("the task of the next pass has the row %+v, want it to wait", row)
		}
		if s.NextPass(core.JobEnded{Outcome: job.Interrupted}) != nil {
			t.Error("an interrupted sweep gets another pass")
		}

		_, failed := s.pass.next(next.Tasks).results()
		if end := endOfPasses(ok, failed, 3); end.Outcome != job.App || end.Exit != 7 {
			t.Errorf("a successful last pass ends the sweep with %+v, want the failure of the first", end)
		}
	})
}

// The primary must run only the missing tasks, and must not let a pilot delete results that are only downloaded.
func TestSpecForPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rerun := sweepWithRows(t, tasks.Done, tasks.Failed, tasks.Waiting)
		rerun.Retries = 2
		rerun.Sweep.MaxFails = 5

		var spec job.Spec
		startSweep(t, rerun).Specify(&spec)
		got := spec.Sweep
		if !got.AwaitRecord || !slices.Equal(got.Run, []wire.Range{{First: 1, Count: 2}}) {
			t.Errorf("got %+v, want the last two tasks and AwaitRecord", got)
		}
		if got.Retries != 2 || got.MaxFails != 5 {
			t.Errorf("got %+v, want the limits of the job", got)
		}
	})
}

// A task that has failed continues from its checkpoint in a rerun.
func TestOnlyDoneTaskLosesCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		disktest.Write(t, s.job.Out, map[string]string{"checkpoints/task-10/state": "saved", "checkpoints/task-20/state": "saved"})
		tracker := checkpoints.New(t.Context(), checkpoints.Config{
			Tasks:   s.job.Sweep.Count(),
			Out:     s.env.Out.Root,
			Name:    s.table.dirName,
			Sites:   func() []*sites.Site { return nil },
			Peers:   func(context.Context) []wire.Peer { return nil },
			Emit:    ignore,
			Earlier: &checkpoints.Earlier{Index: s.job.Sweep.Index, Done: s.table.isDone},
		})
		s.env.Follower.Checkpoints = tracker
		s.deliver("", wire.TaskEnd{Index: 0, Exit: exitOK}, wire.TaskEnd{Index: 1, Exit: wire.Exit{Reason: wire.ExitLimit}})
		tracker.Close(t.Context())

		if left := slices.Collect(maps.Keys(checkpoints.Origins(s.job.Out))); !slices.Equal(left, []int{20}) {
			t.Errorf("the tasks %v have a checkpoint, want only the failed one", left)
		}
	})
}

// A run lists the files that it has delivered, so that a rerun notices a missing one.
func TestRerunRepeatsDeletedResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		s.deliver("result", succeeded(3)...)
		s.close()
		must(t, s.env.Out.Root.Remove("task-20/result"))

		s.job.EarlierRun = "run"
		rerun := open(t, s.job)
		defer rerun.Close(ignore)
		if !slices.Equal(rerun.table.run, []wire.Range{{First: 1, Count: 1}}) {
			t.Errorf("the rerun has the tasks %v, want only the second", rerun.table.run)
		}
	})
}

// A site may delete only the bundles whose finished tasks all have a row of this run.
func TestHasStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSweep(t, newSweep(t))
		s.deliver("result", wire.TaskEnd{Index: 0, Exit: exitOK})
		must(t, s.recorder.setRows(map[int]tasks.Row{1: {State: tasks.Done, Run: "earlier1"}}))
		s.close()

		for _, tt := range []struct {
			tasks []uint32
			want  bool
		}{
			{[]uint32{0}, true},
			{[]uint32{0, 1}, false},
			{[]uint32{2}, false},
			{[]uint32{1 << 20}, false},
		} {
			if got := s.HasStored(&wire.HeldBundle{Tasks: tt.tasks}); got != tt.want {
				t.Errorf("tasks %v: got %v, want %v", tt.tasks, got, tt.want)
			}
		}
	})
}
