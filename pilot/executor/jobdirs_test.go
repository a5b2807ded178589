//go:build linux

package executor

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// jobDirIn creates a directory below base, with the given files.
func jobDirIn(t *testing.T, base, name string, files ...string) string {
	t.Helper()
	dir := filepath.Join(base, name)
	err := os.Mkdir(dir, 0o700)
	for _, file := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Workers that run at the same time get different subdirectories of the job's directories, and of no others.
func TestJobDirsAreDivided(t *testing.T) {
	t.Setenv("GAT_JOB", "4711_3")
	t.Setenv("GAT_JOB_NUMBER", "4714")
	base := t.TempDir()
	old := jobDirIn(t, base, "java-4711")
	if err := os.Chtimes(old, time.Time{}, time.Now().Add(-2*maxPrologue)); err != nil {
		t.Fatal(err)
	}
	variables := []struct {
		name, dir string
		isDivided bool
	}{
		{"LOCAL_SCRATCH", jobDirIn(t, base, "job.4714", "README"), true},
		{"LOCAL", filepath.Join(base, "job.4714"), false},
		{"RAMDISK", jobDirIn(t, base, "4711_3"), true},
		{"SAME_RAMDISK", filepath.Join(base, "4711_3"), true},
		{"CUDA_MPS_PIPE_DIRECTORY", jobDirIn(t, base, "mps-4714", "control"), false},
		{"OTHER_SCRATCH", jobDirIn(t, base, "job.47140"), false},
		{"MISSING_SCRATCH", filepath.Join(base, "missing.4714"), false},
		{"JAVA_HOME", old, false},
		{"HOME", jobDirIn(t, base, "u4714"), false},
		{"FROM_SETUP", jobDirIn(t, base, "db.4714"), false},
	}

	x := newExecutor(t, 2)
	x.Environment.job = currentPilotJob()
	for _, v := range variables {
		x.Environment.env = append(x.Environment.env, v.name+"="+v.dir)
	}
	x.Environment.fromSetup = []string{"FROM_SETUP=" + filepath.Join(base, "db.4714")}

	var envs [2][]string
	var undo undoList
	for slot := range envs {
		start := core.Start{Key: wire.Key{Rank: uint32(slot)}, Slots: []int{slot}, Size: 1, Program: &wire.Program{Argv: []string{"/bin/true"}}}
		a, ctx := newAttempt(t.Context(), x, start)
		w, l := a.newLaunch()
		list, err := x.pipeline.prepare(ctx, w, l)
		if err != nil {
			t.Fatal(err)
		}
		undo = append(undo, list...)
		envs[slot] = l.spec.Env
	}

	for _, v := range variables {
		first := valueOf(envs[0], v.name)
		second := valueOf(envs[1], v.name)
		isDivided := first != second && filepath.Dir(first) == v.dir && filepath.Dir(second) == v.dir
		isKept := first == v.dir && second == v.dir
		if isDivided != v.isDivided || isKept == v.isDivided {
			t.Errorf("%s=%s became %s and %s, want divided: %t", v.name, v.dir, first, second, v.isDivided)
		}
	}
	if a, b := valueOf(envs[0], "RAMDISK"), valueOf(envs[0], "SAME_RAMDISK"); a != b {
		t.Errorf("two variables for one directory became %s and %s", a, b)
	}
	if slices.ContainsFunc(envs[0], func(kv string) bool { return strings.HasPrefix(kv, "SLURM_") }) {
		t.Errorf("a worker has a variable of Slurm that its pilot lacks: %q", envs[0])
	}

	undo.run()
	if left, _ := filepath.Glob(filepath.Join(base, "*", "zorilla-*")); len(left) > 0 {
		t.Errorf("directories remain: %q", left)
	}
}

// A task finds no file of the previous task in the job's directories.
func TestJobDirsAreEmptyForEachTask(t *testing.T) {
	for name, temp := range map[string]string{"with TMPDIR": shortDir(t), "without TMPDIR": filepath.Join(t.TempDir(), strings.Repeat("x", MaxTemporary))} {
		t.Run(name, func(t *testing.T) { testJobDirsOfTasks(t, tempDirs{temp}) })
	}
}

// shortDir returns a directory whose path leaves room for [MaxTemporary].
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "z") //nolint:usetesting // the path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func testJobDirsOfTasks(t *testing.T, temps tempDirs) {
	base := t.TempDir()
	const script = `echo x >>$LOCAL_SCRATCH/a; echo y >>$SLURM_TMPDIR/b; cat $LOCAL_SCRATCH/a $SLURM_TMPDIR/b; [ $SLURM_TMPDIR = "${TMPDIR:-$SLURM_TMPDIR}" ] && echo same`
	x := newExecutor(t, 1)
	x.temps = temps
	x.Environment.job = pilotJob{numbers: []string{"4714"}, started: time.Now()}
	x.Environment.env = append(x.Environment.env, "LOCAL_SCRATCH="+jobDirIn(t, base, "job.4714"), "SLURM_TMPDIR="+jobDirIn(t, base, "tmp"))
	s := newSweepOn(t, x, nil, wire.Program{Argv: []string{"/bin/sh", "-c", script}}, &sweep.Task{}, &sweep.Task{})
	s.sendBatch(false, 0, 2)
	_, places := s.awaitEnds(2)
	for index, place := range places {
		if got, want := readTree(t, place)["stdout"], "x\ny\nsame\n"; got != want {
			t.Errorf("task %d printed %q, want %q", index, got, want)
		}
	}
}

// A site may keep a job's directory, so the files that programs write there must remain. Only empty parts are removed.
func TestJobDirsKeepFiles(t *testing.T) {
	results := jobDirIn(t, t.TempDir(), "4714")
	unused := jobDirIn(t, t.TempDir(), "4714")
	chosen := jobDirIn(t, t.TempDir(), "4714")
	x := newExecutor(t, 1)
	x.Environment.job = pilotJob{numbers: []string{"4714"}, started: time.Now()}
	x.Environment.env = append(x.Environment.env, "RESULTS="+results, "UNUSED="+unused, "CHOSEN="+chosen)
	program := wire.Program{Argv: []string{"/bin/sh", "-c", "echo >$RESULTS/out; echo >$CHOSEN/out"}}
	program.Env = []string{"CHOSEN=" + chosen}

	a, ctx := newAttempt(t.Context(), x, core.Start{Key: wire.Key{Rank: 9}, Slots: []int{0}, Size: 1, Program: &program})
	w, l := a.newLaunch()
	undo, err := x.pipeline.prepare(ctx, w, l)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(valueOf(l.spec.Env, "RESULTS"), "out"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	undo.run()

	s := newSweepOn(t, x, nil, program, &sweep.Task{}, &sweep.Task{})
	s.sendBatch(false, 0, 2)
	s.awaitEnds(2)
	for pattern, want := range map[string]int{results + "/*/out": 3, unused + "/*": 0, chosen + "/out": 1} {
		if got, _ := filepath.Glob(pattern); len(got) != want {
			t.Errorf("after a worker and two tasks, %s matches %q, want %d paths", pattern, got, want)
		}
	}
}
