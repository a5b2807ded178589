package hosts_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestInputChanges has an input change after it was read, and before a worker
// could have it: the run has what it began with.
func TestInputChanges(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	for name, change := range map[string]func(path string) error{
		"cut off":   func(path string) error { return os.Truncate(path, 1000) },
		"removed":   os.Remove,
		"rewritten": func(path string) error { return os.WriteFile(path, make([]byte, 8<<20), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			input := b.File("data.bin", 8<<20)
			job := workload.Job{App: b.Script("wc -c <data.bin\n"), Workers: 2, Inputs: []workload.Input{{Src: input}}}
			sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 1\n[site.closed]\nurl = %q\nslots = 1\n", b.URL(farm.Plain), b.URL(farm.NoForward))
			r, _ := attempt(b, job, sites, func(o *runner.Config) {
				e2e.Also(o, func(e record.Event) {
					// The pilots are up: the inputs were read long ago.
					if w, ok := e.Data.(record.WorkerChanged); ok && w.State == record.WorkerGranted && w.Attempt == 1 && w.Rank == 0 {
						if err := change(input); err != nil {
							t.Error(err)
						}
					}
				})
			})
			e2e.WantOK(t, r)
			for rank := range 2 {
				if got := strings.TrimSpace(b.Stdout(r, rank)); got != "8388608" {
					t.Errorf("worker %d found %q bytes", rank, got)
				}
			}
		})
	}
}

// TestInputRefused has inputs that are wrong before anything is made anywhere.
func TestInputRefused(t *testing.T) {
	t.Parallel()
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	app := b.Script("true\n")
	secret := b.File("secret", 10)
	for name, c := range map[string]struct {
		job  workload.Job
		says []string
	}{
		"no such file":               {workload.Job{Inputs: []workload.Input{{Src: filepath.Join(b.Dir, "none")}}}, []string{filepath.Join(b.Dir, "none")}},
		"a place outside":            {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "../x"}}}, []string{"../x"}},
		"an absolute place":          {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "/tmp/x"}}}, []string{"/tmp/x"}},
		"two for one place":          {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "x"}, {Src: app, Dst: "x"}}}, []string{"x"}},
		"the place of the program":   {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: filepath.Base(app)}}}, []string{filepath.Base(app)}},
		"no standard input":          {workload.Job{Stdin: filepath.Join(b.Dir, "none")}, []string{filepath.Join(b.Dir, "none")}},
		"a device":                   {workload.Job{Inputs: []workload.Input{{Src: "/dev/zero"}}}, []string{"/dev/zero"}},
		"an output outside":          {workload.Job{WorkerOptions: wire.WorkerOptions{Outputs: []string{"../*"}}}, []string{"../*"}},
		"an absolute output":         {workload.Job{WorkerOptions: wire.WorkerOptions{Outputs: []string{"/etc/*"}}}, []string{"/etc/*"}},
		"an output that is no glob":  {workload.Job{WorkerOptions: wire.WorkerOptions{Outputs: []string{"[a"}}}, []string{"[a"}},
		"an environment without a =": {workload.Job{WorkerOptions: wire.WorkerOptions{Env: []string{"A"}}}, []string{`"A"`}},
		"a NUL in the environment":   {workload.Job{WorkerOptions: wire.WorkerOptions{Env: []string{"A=a\x00b"}}}, []string{"NUL"}},
	} {
		t.Run(name, func(t *testing.T) {
			before, err := farm.Plain.LoginCount(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			c.job.App, c.job.Workers = app, 1
			r, _ := b.Run(c.job, e2e.Here+e2e.BadURL(b.URL(farm.Plain)), nil)
			if r.Outcome != record.OutcomeUsage || r.Exit != record.ExitUsage {
				t.Errorf("outcome %q, exit %d; want usage, 2", r.Outcome, r.Exit)
			}
			e2e.WantError(t, r.Err, c.says...)
			b.NothingHere(r.Run)
			if after, err := farm.Plain.LoginCount(t.Context()); err != nil || after != before {
				t.Errorf("%d logins were made, %v; want none", after-before, err)
			}
		})
	}
}

// TestInputTree stages modes and links, and brings home what matches.
func TestInputTree(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	dir := filepath.Join(b.Dir, "tree")
	for _, err := range []error{
		os.MkdirAll(filepath.Join(dir, "empty"), 0o700),
		os.WriteFile(filepath.Join(dir, "run"), []byte("#!/bin/sh\necho ran\n"), 0o755),
		os.WriteFile(filepath.Join(dir, "plain"), []byte("text\n"), 0o644),
		os.Symlink("plain", filepath.Join(dir, "link")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	job := workload.Job{
		App:           b.Script("cd tree\n./run\n[ -d empty ] && [ -L link ] && cat link\n[ -x plain ] || echo no program\nln -s /etc/passwd ../out.link\n"),
		Workers:       1,
		Inputs:        []workload.Input{{Src: dir}},
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"nothing-*", "out.*"}},
	}
	r, events := attempt(b, job, e2e.BadURL(b.URL(farm.Plain)), nil)
	e2e.WantOK(t, r)
	if got, want := b.Stdout(r, 0), "ran\ntext\nno program\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
	text := e2e.SiteError(events, "bad")
	if want := "worker 0: --output nothing-* matches no file"; !strings.Contains(text, want) {
		t.Errorf("warned of %q; want %q", text, want)
	}
	if f := r.Report.Workers[0].Files; f == nil || len(f.NotCreated) != 1 || f.NotCreated[0].Name != "out.link" {
		t.Errorf("the report has %+v of a link that leads outside", f)
	}
	if _, err := os.Lstat(filepath.Join(r.Out, "worker-0", "out.link")); err == nil {
		t.Error("a link that leads out of the worker's directory was brought home")
	}
}

// TestTooManyWorkers asks for more than there is: known before anything is
// done, or only when the sites have answered.
func TestTooManyWorkers(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	url := b.URL(farm.Plain)
	r, events := attempt(b, workload.Job{App: b.Script("true\n"), Workers: 100}, e2e.Here+fmt.Sprintf("[site.plain]\nurl = %q\nslots = 3\n", url), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || len(events) > 0 {
		t.Errorf("outcome %q, exit %d after %d events; want sites, 3 at once", r.Outcome, r.Exit, len(events))
	}
	e2e.WantError(t, r.Err, "the sites have room for 4 workers, the job needs 100", "SITE", "plain")
	if n, err := farm.Plain.LoginCount(t.Context()); err != nil || n > 0 {
		t.Errorf("%d logins, %v; want none", n, err)
	}
	r, _ = attempt(b, workload.Job{App: b.Script("true\n"), Workers: 1000}, e2e.Here+fmt.Sprintf("[site.plain]\nurl = %q\n", url), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || r.Report.Wall > 20*load.Factor() {
		t.Errorf("outcome %q, exit %d after %.1f s; want sites, 3 soon", r.Outcome, r.Exit, r.Report.Wall)
	}
	e2e.WantError(t, r.Err, "of the 1000 workers needed")
}
