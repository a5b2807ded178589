// Package batchtest provides fake batch schedulers for testing dialects. They are a few hundred lines of
// sh that imitate the observed behaviour of the real commands. Each fake has its own PATH and stores its
// queue in a directory. Jobs are processes on this machine.
//
// The fakes exercise the engine and its shell code without any daemons. They do not prove that the shell
// code is correct: only tests against the real schedulers can.
package batchtest

import (
	"context"
	_ "embed"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// The fakes' shell code: the common part, and the commands of each scheduler.
var (
	//go:embed core.sh
	core string
	//go:embed slurm.sh
	slurm string
	//go:embed sge.sh
	sge string
	//go:embed pbs.sh
	pbs string
	//go:embed prun.sh
	prun string
)

// A Fake is a fake batch scheduler whose state is in a directory.
type Fake struct {
	Dir     string        // the queue's directory
	Backend gat.Backend   // the dialect over the shell, with the fake's commands in its PATH
	Every   time.Duration // interval between listings; set before the first login
	Env     []string      // extra environment for commands; set before the first login
	dialect string
}

// Slurm returns a fake Slurm. The shell runs commands on this machine.
func Slurm(t testing.TB, d *batch.Dialect, shell gat.Backend) *Fake {
	return fake(t, d, shell, "slurm")
}

// SGE returns a fake Grid Engine.
func SGE(t testing.TB, d *batch.Dialect, shell gat.Backend) *Fake {
	return fake(t, d, shell, "sge")
}

// PBS returns a fake PBS.
func PBS(t testing.TB, d *batch.Dialect, shell gat.Backend) *Fake {
	return fake(t, d, shell, "pbs")
}

// PRun returns a fake prun with a new home directory.
func PRun(t testing.TB, d *batch.Dialect, shell gat.Backend) *Fake {
	return fake(t, d, shell, "prun")
}

// Scripted returns a fake scheduler that has only the commands that [Fake.Command] adds.
func Scripted(t testing.TB, d *batch.Dialect, shell gat.Backend) *Fake {
	return fake(t, d, shell, "scripted")
}

// Command adds or replaces a command of the fake. The script is shell code.
func (f *Fake) Command(t testing.TB, name, script string) {
	t.Helper()
	if err := gattest.WriteProgram(filepath.Join(filepath.Dir(f.Dir), "bin", name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
}

// Install writes the commands of a fake scheduler ("slurm", "sge", "pbs" or "prun") to the directory bin,
// and creates the directory queue. The caller must put bin first in PATH and set GAT_QUEUE to queue in the
// commands' environment.
func Install(system, bin, queue string) error {
	systems := map[string]struct{ text, commands string }{
		"slurm": {slurm, "sbatch squeue scancel scontrol sinfo sacct srun"},
		"sge":   {sge, "qsub qstat qacct qdel qconf qhost qrsh"},
		"pbs":   {pbs, "qsub qselect qstat qdel pbsnodes pbsdsh ssh"},
		"prun":  {prun, "prun"},

		"scripted": {},
	}
	s, ok := systems[system]
	if !ok {
		return fmt.Errorf("unknown fake scheduler %q", system)
	}
	for _, d := range []string{bin, filepath.Join(queue, "jobs")} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return err
		}
	}
	for c := range strings.FieldsSeq(s.commands) {
		if err := gattest.WriteProgram(filepath.Join(bin, c), []byte("#!/bin/sh\n"+core+s.text), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// stop kills the processes that a queue has started. Otherwise jobs could write to its directory while it
// is being removed.
func stop(t testing.TB, queue string) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); ; <-tick.C {
		left := gattest.Processes(queue)
		if len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Errorf("the fake scheduler's processes did not exit: %q", left)
			return
		}
		for _, process := range left {
			var pid int
			if _, err := fmt.Sscanf(process, "%d:", &pid); err != nil {
				t.Fatal(err)
			}
			if p, err := os.FindProcess(pid); err == nil {
				p.Kill() //nolint:errcheck // the process may have exited already
			}
		}
	}
}

func fake(t testing.TB, d *batch.Dialect, shell gat.Backend, system string) *Fake {
	t.Helper()
	skip.UnlessLinux(t, "the fake scheduler needs setsid and /proc")
	dir := t.TempDir()
	f := &Fake{Dir: filepath.Join(dir, "queue"), Every: 20 * time.Millisecond, dialect: d.Name}
	bin := filepath.Join(dir, "bin")
	home := filepath.Join(dir, "home")
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := Install(system, bin, f.Dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, f.Dir) })
	f.Backend = batch.New(d, envBackend{shell, f, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "GAT_QUEUE=" + f.Dir, "HOME=" + home}})
	return f
}

// Open returns a login to the fake.
func (f *Fake) Open(t testing.TB) gat.Login {
	t.Helper()
	l, err := f.Backend.Open(t.Context(), gat.Target{Site: "fake", URL: f.URL(), PollEvery: f.Every})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Conformance runs [gattest.Test] on the dialect.
func (f *Fake) Conformance(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	gattest.Test(t, gattest.Harness{
		Open:          f.Open,
		Dir:           dir,
		Find:          gattest.Processes,
		MissesStrays:  true,
		PublicScripts: gat.KindOf(f.Backend).PublicScripts,
	})
}

// Await polls a job's status until wanted accepts it, and returns that status. It fails the test after 30
// seconds.
func Await(t testing.TB, l gat.Login, id gat.JobID, wanted func(gat.JobStatus) bool) gat.JobStatus {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); ; <-tick.C {
		all, err := l.Status(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		if wanted(all[0]) {
			return all[0]
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for the job; its status is %v", all[0])
		}
	}
}

// URL returns the fake's URL.
func (f *Fake) URL() *url.URL { return &url.URL{Scheme: f.dialect + "+local"} }

// Write creates a control file in the queue's directory:
//   - "hold" prevents jobs from starting.
//   - "banner" is printed around job IDs.
//   - "fault-COMMAND" makes that command fail. The first line is the exit status and the rest is the
//     output.
//   - "no-history" makes PBS forget jobs when they end.
func (f *Fake) Write(t testing.TB, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(f.Dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Remove deletes a file that Write created.
func (f *Fake) Remove(t testing.TB, name string) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(f.Dir, name)); err != nil {
		t.Fatal(err)
	}
}

// Commands returns the command lines run so far.
func (f *Fake) Commands(t testing.TB) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(f.Dir, "commands"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}

// envBackend is a shell backend that adds environment variables to each command.
type envBackend struct {
	gat.Backend
	fake *Fake
	env  []string
}

func (b envBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := b.Backend.Open(ctx, t)
	if err != nil {
		return nil, err
	}
	return login{l, l.(gat.Runner), l.(gat.Files), append(b.env[:len(b.env):len(b.env)], b.fake.Env...)}, nil
}

type login struct {
	gat.Login
	gat.Runner
	gat.Files
	env []string
}

func (l login) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	c.Env = append(l.env[:len(l.env):len(l.env)], c.Env...)
	return l.Runner.Run(ctx, c)
}
