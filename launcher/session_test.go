//go:build unix

package launcher_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func open(t *testing.T, cfg launcher.Config) *launcher.Session {
	t.Helper()
	session, err := launcher.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := session.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
	return session
}

func submit(t *testing.T, session *launcher.Session, spec launcher.Spec) *launcher.Job {
	t.Helper()
	job, err := session.Submit(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	return job
}

// The test binary is the only available pilot. The job therefore succeeds exactly if the session executes
// the calling program.
func TestCallerIsThePilotOnlyWithSelf(t *testing.T) {
	notADirectory := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(notADirectory, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink("/bin/sh", filepath.Join(bin, "sh")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(os.Getenv("ZORILLA_PILOT"), filepath.Join(bin, "zorilla")); err != nil { // the calling program under another name
		t.Fatal(err)
	}
	t.Setenv("ZORILLA_PILOT", "")
	t.Setenv("PATH", bin)
	t.Setenv("XDG_CACHE_HOME", notADirectory) // a build needs the cache
	for self, want := range map[bool]launcher.Outcome{false: launcher.OutcomeSites, true: launcher.OutcomeOK} {
		session := open(t, launcher.Config{Self: self})
		result, err := submit(t, session, launcher.Spec{Command: []string{"sh", "-c", ":"}}).Wait()
		if result.Outcome != want {
			t.Errorf("Self = %v: outcome %s, error %v; want %s", self, result.Outcome, err, want)
		}
	}
}

func TestMistakes(t *testing.T) {
	_, err := launcher.Open(t.Context(), launcher.Config{Machines: launcher.Machines{SitesFile: "missing.toml"}})
	if _, ok := errors.AsType[*launcher.UsageError](err); !ok {
		t.Errorf("Open with a missing sites file: %v, want a UsageError", err)
	}
	_, err = open(t, launcher.Config{}).Submit(t.Context(), launcher.Spec{})
	if _, ok := errors.AsType[*launcher.UsageError](err); !ok || !errors.Is(err, workload.ErrNoCommand) {
		t.Errorf("Submit without a command: %v, want a UsageError for ErrNoCommand", err)
	}
	if _, err := launcher.Connect(t.Context(), launcher.Config{}); !errors.Is(err, launcher.ErrNoSession) {
		t.Errorf("Connect without a session: %v, want ErrNoSession", err)
	}
}

func TestCloseCancelsJobs(t *testing.T) {
	session := open(t, launcher.Config{})
	spec := launcher.Spec{Dir: t.TempDir(), Command: []string{"echo started; exec sleep 600"}, OnEnd: `echo $ZORILLA_OUTCOME > ended`}
	job := submit(t, session, spec)
	for event := range job.Events() {
		if _, ok := event.Data.(launcher.OutputWritten); ok {
			break
		}
	}
	if err := session.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
	if result, err := job.Wait(); err == nil || result.Outcome != launcher.OutcomeInterrupted {
		t.Errorf("Wait = %s, %v; want an interrupted job", result.Outcome, err)
	}
	if got, err := os.ReadFile(filepath.Join(spec.Dir, "ended")); string(got) != "interrupted\n" {
		t.Errorf("OnEnd wrote %q, %v", got, err)
	}
	if _, err := session.Submit(t.Context(), spec); !errors.Is(err, launcher.ErrClosed) {
		t.Errorf("Submit after Close: %v, want ErrClosed", err)
	}
}

func TestAddSite(t *testing.T) {
	dir := t.TempDir()
	const file = "[site.a]\nurl = \"local:\"\nslots = 1\n[site.b]\nurl = \"local:\"\nslots = 1\n"
	if err := os.WriteFile(filepath.Join(dir, "two.toml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	session := open(t, launcher.Config{Machines: launcher.Machines{Dir: dir, SitesFile: "two.toml", Sites: []string{"a"}}})
	if err := session.AddSite("b"); err != nil {
		t.Fatal(err)
	}
	if err := session.AddSite("b"); err == nil {
		t.Error("a site was added twice")
	}
	job := submit(t, session, launcher.Spec{Dir: dir, Command: []string{"true"}, Workers: 2, JobOptions: launcher.JobOptions{Network: "host"}})
	var used []string
	for event := range job.Events() {
		if worker, ok := event.Data.(launcher.WorkerChanged); ok && !slices.Contains(used, worker.Site) {
			used = append(used, worker.Site)
		}
	}
	if _, err := job.Wait(); err != nil || !slices.Contains(used, "a") || !slices.Contains(used, "b") {
		t.Errorf("the job ran at %q with error %v, want both sites", used, err)
	}
}
