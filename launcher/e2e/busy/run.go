package busy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// Programs returns a directory with zorilla and zorilla-pilot. It builds them, unless ZORILLA_PROGRAMS names such a directory.
func Programs(t testing.TB) string {
	t.Helper()
	dir := os.Getenv("ZORILLA_PROGRAMS")
	if dir == "" {
		return e2e.BuildPrograms(t)
	}
	return dir
}

// A Run is a sweep that the program zorilla runs, with default settings.
type Run struct {
	site  *Site
	sweep Sweep
	cmd   *exec.Cmd
	log   string // path of the launcher's messages
	began time.Time

	exited chan struct{} // closed when took and err are set
	took   time.Duration
	err    error
}

// zorillaFlags returns the flags with which zorilla run requests the resources of one task.
func (s Sweep) zorillaFlags() []string {
	var flags []string
	if s.Minutes > 0 {
		flags = append(flags, "--walltime", fmt.Sprint(s.Minutes, "m"))
	}
	if s.Cores > 0 {
		flags = append(flags, "--cores", fmt.Sprint(s.Cores))
	}
	if s.MemoryMiB > 0 {
		flags = append(flags, "--memory", fmt.Sprint(s.MemoryMiB, "MiB"))
	}
	return flags
}

// StartRun starts the sweep with the zorilla and zorilla-pilot in the directory programs. The launcher is killed when the
// test ends.
func (s *Site) StartRun(t testing.TB, programs string, w Sweep) *Run {
	t.Helper()
	user := e2e.NewBenchIn(t, s.Net)
	err := os.WriteFile(filepath.Join(user.Dir, "work"), []byte(w.script()), 0o755)
	if err != nil {
		t.Fatal(err)
	}

	argv := []string{filepath.Join(programs, "zorilla"), "run", "--site", e2e.QueueURL(s.Cluster), "--array", fmt.Sprint("1-", w.Tasks)}
	argv = append(argv, w.zorillaFlags()...)
	if w.InputSize > 0 {
		user.File("input", w.InputSize)
		argv = append(argv, "--input", "input:ro")
	}
	argv = append(argv, "sh", "work", "{}")

	log, err := os.Create(filepath.Join(user.Home, "messages"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	ctx, kill := context.WithCancel(t.Context())
	cmd := s.Command(ctx, argv...)
	cmd.Dir = user.Dir
	cmd.Env = []string{"PATH=/usr/bin:/bin", "HOME=" + user.Home, "TMPDIR=" + t.TempDir(), "ZORILLA_PILOT=" + filepath.Join(programs, "zorilla-pilot")}
	cmd.Stdout = log
	cmd.Stderr = log

	r := &Run{site: s, sweep: w, cmd: cmd, log: log.Name(), began: time.Now(), exited: make(chan struct{})}
	err = cmd.Start()
	if err != nil {
		kill()
		t.Fatal(err)
	}
	go func() {
		defer close(r.exited)
		r.err = cmd.Wait()
		r.took = time.Since(r.began)
	}()
	t.Cleanup(func() {
		kill()
		<-r.exited
	})
	return r
}

// Messages returns what the launcher has printed so far.
func (r *Run) Messages(t testing.TB) string {
	t.Helper()
	data, err := os.ReadFile(r.log)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// Wait waits for the launcher to exit. The result's time is that of the whole command.
func (r *Run) Wait(t testing.TB) Result {
	t.Helper()
	defer func() { t.Logf("the launcher has printed:\n%s", r.Messages(t)) }()

	select {
	case <-r.exited:
	case <-time.After(time.Until(r.began.Add(r.sweep.Timeout))):
		return r.site.result(t, r.sweep.Timeout, r.site.timeoutError(t, r.sweep))
	}

	tasks, _ := r.site.progress(t)
	if r.err == nil && tasks != r.sweep.Tasks {
		t.Errorf("the run has succeeded, but only %d of %d tasks have finished", tasks, r.sweep.Tasks)
	}
	return r.site.result(t, r.took, r.err)
}

// Sleep stops the launcher and disconnects its machine, as soon as it has printed that the site can continue without it.
// It returns an error if the launcher exits or times out first.
func (r *Run) Sleep(t testing.TB) error {
	t.Helper()
	timeout := time.After(time.Until(r.began.Add(r.sweep.Timeout)))
	for !strings.Contains(r.Messages(t), "can now continue") {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-r.exited:
			return fmt.Errorf("the launcher exited before it could sleep:\n%s", r.Messages(t))
		case <-timeout:
			return fmt.Errorf("the launcher could not sleep within %v:\n%s", r.sweep.Timeout, r.Messages(t))
		}
	}

	const script = `kill -STOP "$0" && ip link set eth0 down`
	out, err := r.site.Command(t.Context(), "sh", "-c", script, fmt.Sprint(r.cmd.Process.Pid)).CombinedOutput()
	if err != nil {
		t.Fatalf("put the launcher to sleep: %v: %s", err, out)
	}
	t.Logf("the launcher sleeps after %.1f s, and has printed:\n%s", time.Since(r.began).Seconds(), r.Messages(t))
	return nil
}

// WaitAsleep waits for the tasks after [Run.Sleep]. The result's time is from the start of the command to the end of the
// last task.
func (r *Run) WaitAsleep(t testing.TB) Result {
	t.Helper()
	took, err := r.site.awaitTasks(t, r.sweep, r.began)
	return r.site.result(t, took, err)
}
