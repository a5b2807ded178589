//go:build linux

package executor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "guard" {
		syscall.Exit(process.GuardMain(os.Args[2:]))
	}
	os.Exit(m.Run())
}

// newExecutor returns an executor whose agent does not run. A process can have only one at a time,
// so tests that call it are not parallel.
func newExecutor(t testing.TB, slots int) *Executor {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := sessiondir.Enter(filepath.Join(t.TempDir(), "base"), "abcdefgh")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Leave() })
	known := make(chan struct{})
	close(known)
	x, err := New(Config{
		Agent:       agent.New(system.Real{}, nil, nil),
		Dir:         dir,
		Program:     exe,
		Name:        exe,
		Offer:       wire.Offer{Slots: uint32(slots), Memory: 1 << 30},
		Packages:    install.Store{Dir: filepath.Join(dir.Path, "packages")},
		Environment: &Environment{stop: func() {}, ready: known, env: []string{"PATH=/usr/bin:/bin", "ZORILLA_TASK=wrong"}},
		Log:         slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
	return x
}

// sweepTest runs one sweep on an executor. The test takes the place of the core and the primary.
type sweepTest struct {
	testing.TB
	x       *Executor
	library *staging.Library
	job     wire.JobID
	program wire.Program
	bundles chan wire.Bundle
	batches uint64
	begun   time.Time
}

// newSweep starts the workers of a sweep with the given files and tasks. A process can have only one
// supervisor at a time, so tests that call it are not parallel.
func newSweep(t testing.TB, slots int, files map[string]string, program wire.Program, tasks ...*sweep.Task) *sweepTest {
	t.Helper()
	return newSweepOn(t, newExecutor(t, slots), files, program, tasks...)
}

// newSweepOn is like newSweep, and uses all slots of x.
func newSweepOn(t testing.TB, x *Executor, files map[string]string, program wire.Program, tasks ...*sweep.Task) *sweepTest {
	t.Helper()
	slots := int(x.Offer.Slots)
	src := t.TempDir()
	var table bytes.Buffer
	w := sweep.NewTable(&table)
	for _, task := range tasks {
		if err := w.Add(task); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	inputs := []staging.Input{}
	add := func(name, text string, mode os.FileMode) {
		path := filepath.Join(src, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		inputs = append(inputs, staging.Input{Src: path, Dst: name})
	}
	add(".tasks", table.String(), 0o600)
	for name, text := range files {
		add(name, text, 0o700)
	}
	set, err := staging.Build(t.Context(), inputs, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	job := wire.JobID{7}
	origin := new(staging.Library)
	origin.Add(job, set)

	s := &sweepTest{TB: t, x: x, library: origin, job: job, program: program, bundles: make(chan wire.Bundle, 100)}
	s.x.tasksEnded = func(_ wire.JobID, b wire.Bundle) { s.bundles <- b }
	s.x.files.open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		ours, theirs := net.Pipe()
		go staging.Serve(t.Context(), pipeStream{theirs}, origin.Lookup)
		return pipeStream{ours}, nil
	}
	name := set.Name()
	if err := s.x.files.expect(t.Context(), core.Fetch{Job: job, Root: name.Root, Times: name.Times, From: []wire.NodeID{{1}}})(); err != nil {
		t.Fatal(err)
	}
	s.program.Root = name.Root
	s.program.Times = name.Times
	s.program.Table = ".tasks"
	for slot := range slots {
		s.x.Apply(t.Context(), core.Effects{Starts: []core.Start{{Key: s.key(slot), Slots: []int{slot}, Size: slots, Program: &s.program}}})
	}
	s.begun = time.Now()
	return s
}

func (s *sweepTest) key(slot int) wire.Key {
	return wire.Key{Job: s.job, Rank: uint32(slot), Attempt: 1}
}

// sendBatch sends a batch of tasks to the executor, or recalls them.
func (s *sweepTest) sendBatch(recall bool, first, count int) {
	s.batches++
	b := wire.Batch{Seq: s.batches, Attempt: 1, Recall: recall, Ranges: []wire.Range{{First: uint32(first), Count: uint32(count)}}}
	s.x.Apply(s.Context(), core.Effects{Transfers: sweep.Transfers{TaskBatches: []core.TaskBatch{{Job: s.job, Batch: b}}}})
}

// awaitEnds waits until n tasks have ended. It returns them sorted by index, and the result directory of each.
func (s *sweepTest) awaitEnds(n int) (ends []wire.TaskEnd, places map[uint32]string) {
	s.Helper()
	places = make(map[uint32]string)
	for seq := uint64(0); len(ends) < n; {
		select {
		case b := <-s.bundles:
			if err := b.Validate(); err != nil || (seq != 0 && b.Seq != seq+1) {
				s.Errorf("bundle %d after %d: %v", b.Seq, seq, err)
			}
			seq = b.Seq
			dir := s.fetch(b)
			for _, e := range b.Ended {
				places[e.Index] = filepath.Join(dir, strconv.Itoa(int(e.Index)))
				ends = append(ends, e)
			}
		case <-time.After(20 * time.Second):
			s.Fatalf("after 20 s %d of %d tasks have ended", len(ends), n)
		}
	}
	slices.SortFunc(ends, func(a, b wire.TaskEnd) int { return cmp.Compare(a.Index, b.Index) })
	return ends, places
}

// fetch copies a bundle to a new directory, and unpacks its outputs there.
func (s *sweepTest) fetch(b wire.Bundle) string {
	s.Helper()
	dir := s.TempDir()
	if b.Root.IsZero() {
		return dir
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		s.Fatal(err)
	}
	defer root.Close()
	request := staging.Request{Job: s.job, Set: staging.Name{Root: b.Root, Times: b.Times}, Holders: []wire.NodeID{{1}}, Inline: b.Blobs}
	request.Open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		if len(b.Blobs) > 0 {
			s.Errorf("bundle %d has copies of its files, but needs a download", b.Seq)
		}
		ours, theirs := net.Pipe()
		go staging.Serve(s.Context(), pipeStream{theirs}, s.x.Agent.Library().Lookup)
		return pipeStream{ours}, nil
	}
	if _, err := new(staging.Gathered).Fetch(s.Context(), staging.ResultRequest{Request: request}, root); err != nil {
		s.Fatal(err)
	}
	pack, err := root.ReadFile(sweep.PackName)
	if err != nil {
		s.Fatal(err)
	}
	// The launcher downloads nothing if it gets a copy of the outputs.
	entries, _ := os.ReadDir(dir)
	switch {
	case len(b.Outputs) > 0 && (len(entries) != 1 || !bytes.Equal(b.Outputs, pack)):
		s.Errorf("bundle %d with the files %v has the outputs %q inline, and %q packed", b.Seq, entries, b.Outputs, pack)
	case len(b.Outputs) == 0 && b.Seq == 1 && len(entries) == 1 && len(pack) < 1000:
		s.Error("the first bundle has only short outputs, but no copy of them")
	}
	for o, err := range sweep.Outputs(bytes.NewReader(pack)) {
		if err != nil {
			s.Fatal(err)
		}
		task := strconv.Itoa(int(o.Index))
		for name, text := range map[string][]byte{task + "/stdout": o.Stdout, task + "/stderr": o.Stderr} {
			if _, err := root.Stat(name); err == nil {
				continue
			}
			if err := errors.Join(root.MkdirAll(task, 0o700), root.WriteFile(name, text, 0o600)); err != nil {
				s.Fatal(err)
			}
		}
	}
	return dir
}

// exits formats the index, exit reason and status of each task.
func exits(ends []wire.TaskEnd) string {
	var list []string
	for _, e := range ends {
		list = append(list, fmt.Sprintf("%d:%s:%d", e.Index, e.Exit.Reason, e.Exit.Code))
	}
	return strings.Join(list, " ")
}

// readTree returns the contents of the files below dir, by relative path.
func readTree(t testing.TB, dir string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, _ := filepath.Rel(dir, path)
		text, err := os.ReadFile(path)
		files[rel] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func taskWithArgs(list ...string) *sweep.Task {
	k := &sweep.Task{Number: 10}
	for i, w := range list {
		k.Args = append(k.Args, sweep.Arg{At: i + 2, Text: w})
	}
	return k
}

// Each task has its own arguments, variables, output and files, and sees no files of the previous task.
func TestTasks(t *testing.T) {
	vars := `echo "$ZORILLA_TASK $SLURM_ARRAY_TASK_ID $SGE_TASK_ID $PBS_ARRAY_INDEX $ZORILLA_RANK $ZORILLA_SIZE $A"`
	one := taskWithArgs(vars)
	two := taskWithArgs("ls -A; ls -A $TMPDIR; echo oops >&2; touch $TMPDIR/x; mkdir new; echo data > new/file; echo mine > stdout; exit 3")
	one.Env = []string{"A=b c"}
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, one, two, two, taskWithArgs("sleep 1000 & echo left"))
	s.sendBatch(false, 0, 3)
	s.sendBatch(false, 3, 1)
	ends, places := s.awaitEnds(4)
	if got, want := exits(ends), "0:exited:0 1:exited:3 2:exited:3 3:exited:0"; got != want {
		t.Errorf("tasks ended as %s, want %s", got, want)
	}
	left := map[string]string{"stdout": "", "stderr": "oops\n", "new/file": "data\n", "stdout.file": "mine\n"}
	for i, want := range []map[string]string{{"stdout": "10 10 10 10 0 4 b c\n", "stderr": ""}, left, left, {"stdout": "left\n", "stderr": ""}} {
		if d := gocmp.Diff(want, readTree(t, places[uint32(i)])); d != "" {
			t.Errorf("result files of task %d (-want +got):\n%s", i, d)
		}
	}
	s.x.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{s.job}})
}

func TestOnlySmallFilesAreInline(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("seq 10 >result"), taskWithArgs("seq 10000 >result"))
	for i, want := range []bool{true, false} {
		s.sendBatch(false, i, 1)
		select {
		case b := <-s.bundles:
			if got := len(b.Blobs) > 0; got != want || b.Root.IsZero() {
				t.Errorf("bundle %d with the root %v: inline files are %v, want %v", b.Seq, b.Root, got, want)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("task %d has not ended after 20 s", i)
		}
	}
	s.x.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{s.job}})
}

// While the launcher confirms no bundles, only the first ones have a copy of their outputs in memory.
func TestInlineOutputsAreLimited(t *testing.T) {
	tasks := slices.Repeat([]*sweep.Task{taskWithArgs("echo short")}, maxInlineBundles+1)
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, tasks...)
	for i := range tasks {
		s.sendBatch(false, i, 1)
		select {
		case b := <-s.bundles:
			if got, want := len(b.Outputs) > 0, i < maxInlineBundles; got != want || b.Root.IsZero() {
				t.Fatalf("bundle %d with the root %v: inline outputs are %v, want %v", b.Seq, b.Root, got, want)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("task %d has not ended after 20 s", i)
		}
	}
	s.x.Apply(t.Context(), core.Effects{DroppedJobs: []wire.JobID{s.job}})
}

// The output of a running task can be read, whether it is short or long, and whatever the task does to the
// file in which the pilot stores it.
func TestTailOfRunningTask(t *testing.T) {
	gate := filepath.Join(t.TempDir(), "gate")
	long := taskWithArgs("head -c 300000 /dev/zero; echo last; echo oops >&2; until [ -e " + gate + " ]; do sleep 0.02; done")
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, long, taskWithArgs("echo next; while [ -e "+gate+" ]; do sleep 0.02; done"))
	s.sendBatch(false, 0, 2)
	running := &s.x.tasks[s.job].running
	await := func(request wire.TailWanted, want wire.Tail) {
		t.Helper()
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		for deadline := time.Now().Add(time.Minute); ; <-tick.C {
			got := running.tail(&request)
			if got.Running == want.Running && got.Size == want.Size && bytes.Equal(got.Data, want.Data) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%+v: running %v, %d of %d bytes; want %d of %d", request, got.Running, len(got.Data), got.Size, len(want.Data), want.Size)
			}
		}
	}
	stdout := wire.Tail{Running: true, Size: 300005, Data: append(make([]byte, wire.MaxTail-5), "last\n"...)}
	await(wire.TailWanted{Attempt: 1}, stdout)
	await(wire.TailWanted{Attempt: 1, Stderr: true}, wire.Tail{Running: true, Size: 5, Data: []byte("oops\n")})
	await(wire.TailWanted{Attempt: 2}, wire.Tail{})
	await(wire.TailWanted{Index: 1, Attempt: 1}, wire.Tail{})
	if list := running.list(); len(list) != 1 || list[0].Index != 0 || list[0].Elapsed <= 0 {
		t.Errorf("running tasks: %+v, want only the first", list)
	}

	path := running.find(0, 1).stdout.path
	if err := errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)); err != nil {
		t.Fatal(err)
	}
	await(wire.TailWanted{Attempt: 1}, stdout)

	if err := errors.Join(os.Remove(path), os.WriteFile(gate, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	await(wire.TailWanted{Index: 1, Attempt: 1}, wire.Tail{Running: true, Size: 5, Data: []byte("next\n")})
	await(wire.TailWanted{Attempt: 1}, wire.Tail{})

	if err := os.Remove(gate); err != nil {
		t.Fatal(err)
	}
	s.awaitEnds(2)
	if list := running.list(); len(list) > 0 {
		t.Errorf("tasks that have ended are listed as running: %+v", list)
	}
}

// Recalled tasks that have not started are reported as drained. So is the running task when its worker is
// killed.
func TestTasksRecalled(t *testing.T) {
	flag := filepath.Join(t.TempDir(), "flag")
	long := taskWithArgs("echo > " + flag + "; sleep 1000")
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, long, long, long, long)
	s.sendBatch(false, 0, 4)
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) { //nolint:forbidigo // it polls a file until the deadline
		if _, err := os.Stat(flag); err == nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal("the first task did not start")
		}
	}
	s.sendBatch(true, 2, 100)
	ends, _ := s.awaitEnds(2)
	if got, want := exits(ends), "2:drained:0 3:drained:0"; got != want {
		t.Errorf("recalled tasks ended as %s, want %s", got, want)
	}
	s.x.Apply(t.Context(), core.Effects{Work: job.Work{Kills: []core.Kill{{Key: s.key(0)}}}})
	ends, places := s.awaitEnds(1)
	if got, want := exits(ends), "0:drained:0"; got != want {
		t.Errorf("the task that ran ended as %s, want %s", got, want)
	}
	if _, err := os.Stat(places[0]); err == nil {
		t.Error("a task that was stopped has results")
	}
	s.sendBatch(true, 0, 100)
	if ends, _ = s.awaitEnds(1); exits(ends) != "1:drained:0" {
		t.Errorf("the last task ended as %s", exits(ends))
	}
}

// A pilot removes a bundle when the launcher has stored it.
func TestAcknowledgedBundlesRemoved(t *testing.T) {
	s := newSweep(t, 2, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("echo one"), taskWithArgs("echo two > file"))
	s.sendBatch(false, 0, 2)
	s.awaitEnds(2)
	for seq := uint64(1); seq <= 2; seq++ {
		if set := s.x.findResultSet(wire.BundleID{Job: s.job, Seq: seq}); set != nil { // the tasks may share a bundle
			set.drop(unneeded)
		}
	}
	left, err := os.ReadDir(s.x.tasks[s.job].results.dir)
	left = slices.DeleteFunc(left, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), "of-") }) // these directories receive the output of later tasks
	if err != nil || len(left) > 0 {
		t.Errorf("files remain after all bundles were acknowledged: %v, %v", left, err)
	}
}

// A missing program makes its task fail, and the worker continues.
func TestTasksWithoutProgram(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/true"}}, &sweep.Task{Args: []sweep.Arg{{At: 0, Text: "/no/such/program"}}}, &sweep.Task{})
	s.sendBatch(false, 0, 2)
	ends, places := s.awaitEnds(2)
	if got, want := exits(ends), "0:start-failed:0 1:exited:0"; got != want || !strings.Contains(ends[0].Exit.Why.Detail, "/no/such/program") {
		t.Errorf("tasks ended as %s (%s), want %s", got, ends[0].Exit.Why, want)
	}
	if _, err := os.Stat(places[1]); err != nil {
		t.Error(err)
	}
}

// Every task sees the unmodified project files, and its own input files.
func TestTasksFiles(t *testing.T) {
	script := "cat data/* log $1; echo $1 >> log; rm -f data/own"
	s := newSweep(t, 1, map[string]string{"log": "first\n", "data/all": "all\n", "run.sh": script}, wire.Program{Argv: []string{"/bin/sh", "run.sh"}},
		taskWithArgs("in/a"), taskWithArgs("in/b"), taskWithArgs("in/b"))
	src := t.TempDir()
	for name, text := range map[string]string{"0/in/a": "a", "1/in/b": "b", "1/data/own": "own\n"} {
		path := filepath.Join(src, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s.library.Add(s.job, set)
	own := wire.Batch{Seq: 1, Attempt: 1, Ranges: []wire.Range{{Count: 2}}, Root: set.Name().Root, Times: set.Name().Times}
	s.x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{TaskBatches: []core.TaskBatch{{Job: s.job, Batch: own}}}})
	s.sendBatch(false, 2, 1)
	ends, places := s.awaitEnds(3)
	if got, want := exits(ends), "0:exited:0 1:exited:0 2:exited:0"; got != want {
		t.Errorf("tasks ended as %s, want %s", got, want)
	}
	for i, want := range []map[string]string{
		{"stdout": "all\nfirst\na", "stderr": "", "log": "first\nin/a\n"},
		{"stdout": "all\nown\nfirst\nb", "stderr": "", "log": "first\nin/b\n", ".zorilla-changes": "removed \"data/own\"\n"},
		{"stdout": "all\nfirst\n", "stderr": "cat: in/b: No such file or directory\n", "log": "first\nin/b\n"},
	} {
		if d := gocmp.Diff(want, readTree(t, places[uint32(i)])); d != "" {
			t.Errorf("result files of task %d (-want +got):\n%s", i, d)
		}
	}
	if left, _ := filepath.Glob(s.x.tasks[s.job].results.dir + "/inputs-*"); len(left) > 0 {
		t.Errorf("per-task input files were not removed: %v", left)
	}
}

// A task writes to pipes as a worker does, whatever the length of its output.
func TestTaskStreams(t *testing.T) {
	long := strings.Repeat("\x00", 3<<20)
	scripts := []struct{ script, stdout, stderr string }{
		{"echo one; echo two >/dev/stdout; echo three >&2; echo four >/dev/stderr", "one\ntwo\n", "three\nfour\n"},
		{"[ -p /dev/stdout ] && [ -p /dev/stderr ] && echo pipes", "pipes\n", ""},
		{"echo first; head -c 3145728 /dev/zero; echo last >/dev/stdout; echo short >&2", "first\n" + long + "last\n", "short\n"},
		{"head -c 65536 /dev/zero; head -c 65537 /dev/zero >&2", long[:sweep.MaxPacked], long[:sweep.MaxPacked+1]},
		{"echo before; sleep 0.05; echo after", "before\nafter\n", ""},
		{"true", "", ""},
	}
	var list []*sweep.Task
	for _, c := range scripts {
		list = append(list, taskWithArgs(c.script))
	}
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, list...)
	s.sendBatch(false, 0, len(list))
	_, places := s.awaitEnds(len(list))
	for i, c := range scripts {
		if got := readTree(t, places[uint32(i)]); len(got) != 2 || got["stdout"] != c.stdout || got["stderr"] != c.stderr {
			t.Errorf("%s: got %.40q, with %d and %d bytes", c.script, got, len(got["stdout"]), len(got["stderr"]))
		}
	}
}

// A task whose output cannot be stored on its host is lost, even if the program ignores the error.
func TestTaskOutputNotStored(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs(`for d in "$ZORILLA_SCRATCH"/../../../../tasks-*/of-*; do mkdir "$d/stdout"; done; head -c 100000 /dev/zero; exit 0`))
	s.sendBatch(false, 0, 1)
	if ends, _ := s.awaitEnds(1); ends[0].Exit.Reason != wire.ExitLost {
		t.Errorf("the task ended as %+v", ends[0].Exit)
	}
}

// The files that cannot be sent are reported with their task.
func TestTaskWarnings(t *testing.T) {
	deep := "mkdir -p " + strings.Repeat("d/", 205) + " && touch a.out " + strings.Repeat("d/", 205) + "a.out"
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("touch a.out"), taskWithArgs(deep))
	s.sendBatch(false, 0, 2)
	ends, _ := s.awaitEnds(2)
	if ends[0].Missing != 0 || len(ends[0].Warnings) != 0 || ends[1].Missing != 1 || len(ends[1].Warnings) != 1 {
		t.Errorf("the tasks ended as %+v, want one missing file of the second", ends)
	}
}

// A task's results are reported while the next task in its slot is still running.
func TestTaskReportedWhileNextRuns(t *testing.T) {
	flag := filepath.Join(t.TempDir(), "flag")
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("echo one"), taskWithArgs("until [ -e "+flag+" ]; do sleep 0.01; done; echo two"))
	s.sendBatch(false, 0, 2)
	for i, want := range []string{"one\n", "two\n"} {
		_, places := s.awaitEnds(1)
		if d := gocmp.Diff(map[string]string{"stdout": want, "stderr": ""}, readTree(t, places[uint32(i)])); d != "" {
			t.Errorf("result files of task %d (-want +got):\n%s", i, d)
		}
		if err := os.WriteFile(flag, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A task that exceeds its wall time is killed, and the next task runs.
func TestTasksWalltime(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}, Walltime: 300 * time.Millisecond}, taskWithArgs("echo on; exec sleep 1000"), taskWithArgs("echo two"))
	s.sendBatch(false, 0, 2)
	ends, places := s.awaitEnds(2)
	if got, want := exits(ends), "0:limit:-1 1:exited:0"; got != want || ends[0].Took < 300*time.Millisecond {
		t.Errorf("tasks ended as %s after %v, want %s", got, ends[0].Took, want)
	}
	if d := gocmp.Diff(map[string]string{"stdout": "on\n", "stderr": ""}, readTree(t, places[0])); d != "" {
		t.Errorf("result files of the killed task (-want +got):\n%s", d)
	}
}

// A task that runs out of space beside undelivered results is returned to the queue. No task starts until the
// launcher has stored those results. If the task then fails again, its exit counts.
func TestTasksWaitForDiskSpace(t *testing.T) {
	s := newSweep(t, 1, nil, wire.Program{Argv: []string{"/bin/sh", "-c", "?"}}, taskWithArgs("echo >result"), taskWithArgs("echo >partial; echo 'Disk quota exceeded, No space left on device' >&2; exit 1"))
	s.sendBatch(false, 0, 1)
	s.awaitEnds(1)
	s.sendBatch(false, 1, 1)
	ends, places := s.awaitEnds(1)
	if _, err := os.Stat(places[1]); ends[0].Exit.Reason != wire.ExitDrained || err == nil {
		t.Fatalf("the task ended as %s, and the error for its directory is %v; want it drained, without results", exits(ends), err)
	}

	s.sendBatch(false, 1, 1)
	select {
	case b := <-s.bundles:
		t.Fatalf("a task ran although the disk is full: %+v", b)
	case <-time.After(diskCheckInterval / 4): // a task that is not held back ends within milliseconds
	}
	s.x.Apply(t.Context(), core.Effects{Transfers: sweep.Transfers{Discards: []wire.BundleID{{Job: s.job, Seq: 1}}}})
	if ends, _ := s.awaitEnds(1); exits(ends) != "1:exited:1" {
		t.Errorf("the task ended as %s, want its own exit status", exits(ends))
	}
}

// BenchmarkTasks runs tasks that do nothing, two at a time.
func BenchmarkTasks(b *testing.B) {
	list := make([]*sweep.Task, b.N)
	for i := range list {
		list[i] = &sweep.Task{Number: uint64(i + 1)}
	}
	s := newSweep(b, 2, nil, wire.Program{Argv: []string{"/bin/true"}}, list...)
	b.ResetTimer()
	s.sendBatch(false, 0, b.N)
	for n := 0; n < b.N; {
		n += len((<-s.bundles).Ended)
	}
}
