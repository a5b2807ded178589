//go:build linux

package executor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
)

// runWorker runs one worker of a program and waits for its result.
func runWorker(t *testing.T, x *Executor, p wire.Program) (wire.Result, error) {
	t.Helper()
	start := core.Start{Key: wire.Key{Job: wire.JobID{1}, Rank: uint32(len(x.attempts)), Attempt: 1}, Slots: []int{0}, Size: 1, Program: &p}
	a, ctx := newAttempt(t.Context(), x, start)
	x.attempts[start.Key] = a
	return a.execute(ctx)
}

// outputOf prepares a worker of a command, and returns the output of its process.
func outputOf(t *testing.T, x *Executor, p wire.Program) (string, error) {
	t.Helper()
	p.Runtime = "command"
	a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Size: 1, Program: &p})
	w, l := a.newLaunch()
	undo, err := x.pipeline.prepare(ctx, w, l)
	if err != nil {
		return "", err
	}
	defer undo.run()

	output, err := l.runHook(ctx, l.spec.Argv, l.spec.Env)
	return strings.TrimSpace(output), err
}

// A shell command line runs in bash if the worker has it, and otherwise in the shell that it needs.
func TestShellLine(t *testing.T) {
	if _, err := os.Stat("/bin/bash"); err != nil {
		t.Skip("the test needs bash")
	}
	dir := t.TempDir()
	err := errors.Join(
		os.Symlink("/bin/sh", filepath.Join(dir, "sh")),
		os.Mkdir(filepath.Join(dir, "init"), 0o700),
		os.WriteFile(filepath.Join(dir, "init", "sh"), []byte("module() { echo $2; }"), 0o600),
		os.WriteFile(filepath.Join(dir, ".bashrc"), []byte("echo bashrc"), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		shell, line, variable string
		want                  string
		err                   error
	}{
		{"sh", "echo {1..3}", "SSH_CLIENT=x", "1 2 3", nil},
		{"sh", "module load solver", "MODULESHOME=" + dir, "solver", nil},
		{"sh", "echo plain", "PATH=" + dir, "plain", nil},
		{"bash", "echo {1..3}", "PATH=" + dir, "", fs.ErrNotExist},
	} {
		p := wire.Program{Argv: []string{tt.shell, "-c", tt.line}, ShellLine: true}
		p.Env = []string{"HOME=" + dir, tt.variable}
		if got, err := outputOf(t, newExecutor(t, 1), p); got != tt.want || !errors.Is(err, tt.err) {
			t.Errorf("%q with %s: got %q, %v; want %q, %v", p.Argv, tt.variable, got, err, tt.want, tt.err)
		}
	}
}

func TestUnknownRuntime(t *testing.T) {
	x := newExecutor(t, 1)
	marker := filepath.Join(t.TempDir(), "ran")
	for _, name := range []string{"oci", "auto", "Native"} {
		_, err := runWorker(t, x, wire.Program{Runtime: name, Argv: []string{"/bin/sh", "-c", `: >"$0"`, marker}})
		if _, isUnfit := errors.AsType[unfitError](err); !errors.Is(err, runtimes.ErrNoRuntime) || !isUnfit {
			t.Errorf("runtime %q: got %v, want ErrNoRuntime, with the pilot marked as unfit", name, err)
		}
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("the program was started as a native one")
	}
}

// A pilot offers exactly the runtimes that it can look up.
func TestOfferedRuntimes(t *testing.T) {
	for _, name := range runtimes.Names() {
		if kind, err := runtimes.Lookup(name); err != nil || kind.String() != name {
			t.Errorf("Lookup(%q) = %v, %v", name, kind, err)
		}
	}
}

// If a stage fails, the earlier stages release their resources.
func TestFailedStartReleasesGPUs(t *testing.T) {
	x := newExecutor(t, 1)
	x.gpus = newGPUAllocator([]gpu.Device{{Name: "0"}})
	for range 2 {
		_, err := runWorker(t, x, wire.Program{Runtime: "command", Argv: []string{"no-such-command"}, GPUs: 1})
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v, want a missing program", err)
		}
	}
	if free := x.gpus.free(); free != 1 {
		t.Errorf("%d GPUs are free, want 1", free)
	}
}

// Shells and tasks run with the same mounts and filters as their worker.
func TestShellsAndTasksInheritMounts(t *testing.T) {
	x := newExecutor(t, 1)
	a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Program: &wire.Program{Argv: []string{"/bin/true"}}})
	w, worker := a.newLaunch()
	undo, err := x.pipeline.prepare(ctx, w, worker)
	if err != nil {
		t.Fatal(err)
	}
	defer undo.run()
	worker.entry.Binds = []mountns.Bind{{Path: "/a", Real: "/b"}}
	worker.entry.NetworkFilter = "@filter"

	shellSettings, shell := newShellLaunch(*w, worker)
	undoShell, err := x.pipeline.prepare(ctx, shellSettings, shell)
	if err != nil {
		t.Fatal(err)
	}
	if free := len(x.shellSlots); free != maxShells-1 {
		t.Errorf("%d shell slots are free while a shell is prepared", free)
	}
	undoShell.run()
	if free := len(x.shellSlots); free != maxShells {
		t.Errorf("%d shell slots are free after the undo", free)
	}
	ofTask := newTaskLaunch(worker, nil, task{})
	for name, l := range map[string]*launch{"shell": shell, "task": &ofTask.launch} {
		if l.kind = worker.kind; !reflect.DeepEqual(worker.enclosure, l.enclosure) {
			t.Errorf("the %s has the enclosure %+v, want %+v", name, l.enclosure, worker.enclosure)
		}
	}
}

// A job script's wall time excludes the time that earlier attempts have used.
func TestJobScriptWalltime(t *testing.T) {
	x := newExecutor(t, 1)
	p := &wire.Program{Script: &wire.Script{Scheduler: wire.Slurm}}
	p.Walltime = time.Hour
	a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Program: p, From: wire.From{Used: time.Minute}})
	w, l := a.newLaunch()
	w.inputs = &jobInputs{files: new(staging.Inputs)}
	if _, err := makeWorkDir(ctx, w, l); err != nil {
		t.Fatal(err)
	}
	if got, want := l.describeJobScript(*w).Walltime, 59*time.Minute; got != want {
		t.Errorf("the script's wall time is %v, want %v", got, want)
	}
}
