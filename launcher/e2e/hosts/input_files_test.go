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

// TestInputChanges changes an input after the launcher has read it and before a worker has received it.
// The workers get the original content.
func TestInputChanges(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	for name, change := range map[string]func(path string) error{
		"truncated": func(path string) error { return os.Truncate(path, 1000) },
		"removed":   os.Remove,
		"rewritten": func(path string) error { return os.WriteFile(path, make([]byte, 8<<20), 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			input := b.File("data.bin", 8<<20)
			job := workload.Job{App: b.Script("wc -c <data.bin\n"), Workers: 2, Inputs: []workload.Input{{Src: input}}}
			sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 1\n[site.closed]\nurl = %q\nslots = 1\n", b.URL(farm.Plain), b.URL(farm.NoForward))
			r, _ := runAndCheckClean(b, job, sites, func(o *runner.Config) {
				e2e.AddListener(o, func(e record.Event) {
					// The pilots are up, so the launcher has finished reading the inputs.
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

// TestInputRefused checks that invalid inputs are rejected before anything is created at a site.
func TestInputRefused(t *testing.T) {
	t.Parallel()
	farm := testbed.Shared(t)
	b := e2e.NewBench(t, farm)
	app := b.Script("true\n")
	secret := b.File("secret", 10)
	for name, c := range map[string]struct {
		job      workload.Job
		mentions []string
	}{
		"missing file":               {workload.Job{Inputs: []workload.Input{{Src: filepath.Join(b.Dir, "none")}}}, []string{filepath.Join(b.Dir, "none")}},
		"destination outside":        {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "../x"}}}, []string{"../x"}},
		"absolute destination":       {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "/tmp/x"}}}, []string{"/tmp/x"}},
		"duplicate destination":      {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: "x"}, {Src: app, Dst: "x"}}}, []string{"x"}},
		"destination of the program": {workload.Job{Inputs: []workload.Input{{Src: secret, Dst: filepath.Base(app)}}}, []string{filepath.Base(app)}},
		"missing standard input":     {workload.Job{Stdin: filepath.Join(b.Dir, "none")}, []string{filepath.Join(b.Dir, "none")}},
		"device":                     {workload.Job{Inputs: []workload.Input{{Src: "/dev/zero"}}}, []string{"/dev/zero"}},
		"output outside":             {workload.Job{WorkerOptions: wire.WorkerOptions{Outputs: []string{"../*"}}}, []string{"../*"}},
		"invalid output pattern":     {workload.Job{WorkerOptions: wire.WorkerOptions{Outputs: []string{"[a"}}}, []string{"[a"}},
		"variable without =":         {workload.Job{WorkerOptions: wire.WorkerOptions{Env: []string{"A"}}}, []string{`"A"`}},
		"NUL in a variable":          {workload.Job{WorkerOptions: wire.WorkerOptions{Env: []string{"A=a\x00b"}}}, []string{"NUL"}},
	} {
		t.Run(name, func(t *testing.T) {
			before, err := farm.Plain.LoginCount(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			c.job.App = app
			c.job.Workers = 1
			r, _ := b.Run(c.job, e2e.LocalSite+e2e.BadURL(b.URL(farm.Plain)), nil)
			if r.Outcome != record.OutcomeUsage || r.Exit != record.ExitUsage {
				t.Errorf("outcome %q, exit %d; want usage, 2", r.Outcome, r.Exit)
			}
			e2e.WantError(t, r.Err, c.mentions...)
			b.WantNoLocalLeftovers(r.Run)
			if after, err := farm.Plain.LoginCount(t.Context()); err != nil || after != before {
				t.Errorf("%d logins were made, %v; want none", after-before, err)
			}
		})
	}
}

// TestInputTree sends a directory with file modes and symbolic links, and downloads the outputs that match
// the patterns.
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
	r, events := runAndCheckClean(b, job, e2e.BadURL(b.URL(farm.Plain)), nil)
	e2e.WantOK(t, r)
	if got, want := b.Stdout(r, 0), "ran\ntext\nno program\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
	text := e2e.SiteError(events, "bad")
	if want := "--return nothing-*"; !strings.Contains(text, want) {
		t.Errorf("got the warnings %q, want one that mentions %q", text, want)
	}
	if f := r.Report.Workers[0].Files; f == nil || len(f.NotCreated) != 1 || f.NotCreated[0].Name != "out.link" {
		t.Errorf("the report has %+v, want the link that points outside as not created", f)
	}
	if _, err := os.Lstat(filepath.Join(r.Out, "worker-0", "out.link")); err == nil {
		t.Error("a link that points outside the worker's directory was created on this machine")
	}
}

// TestTooManyWorkers requests more workers than the sites can run. The run fails before any login if the
// sites file gives the number of slots, and otherwise when the sites have reported their size.
func TestTooManyWorkers(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	url := b.URL(farm.Plain)
	r, events := runAndCheckClean(b, workload.Job{App: b.Script("true\n"), Workers: 100}, e2e.LocalSite+fmt.Sprintf("[site.plain]\nurl = %q\nslots = 3\n", url), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || len(events) > 0 {
		t.Errorf("outcome %q, exit %d after %d events; want sites, 3 at once", r.Outcome, r.Exit, len(events))
	}
	e2e.WantError(t, r.Err, " 4 ", " 100", "plain")
	if n, err := farm.Plain.LoginCount(t.Context()); err != nil || n > 0 {
		t.Errorf("%d logins, %v; want none", n, err)
	}
	r, _ = runAndCheckClean(b, workload.Job{App: b.Script("true\n"), Workers: 1000}, e2e.LocalSite+fmt.Sprintf("[site.plain]\nurl = %q\n", url), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites || r.Report.Wall > 20*load.Factor() {
		t.Errorf("outcome %q, exit %d after %.1f s; want sites, 3 soon", r.Outcome, r.Exit, r.Report.Wall)
	}
	e2e.WantError(t, r.Err, " 1000")
}
