package runner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// counted is a backend that counts its logins.
type counted struct {
	local.Backend
	logins *atomic.Int32
}

func (c counted) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	c.logins.Add(1)
	return c.Backend.Open(ctx, t)
}

// TestSessionOfJobs runs one job in a session, and then two concurrent jobs on the same pilot. The session
// logs in once, each job has its own files and results, and the pilot does not serve one job's files to
// the other.
func TestSessionOfJobs(t *testing.T) {
	skip.UnlessShell(t)
	dir := t.TempDir()
	var logins atomic.Int32
	site := sites.LocalSite()
	site.Slots = 2
	site.Cores = 2
	s, err := Up(t.Context(), Config{SelfPilot: true, Sites: []*sites.Site{site}, Access: sites.Access{Backends: []gat.Backend{counted{logins: &logins}}, Home: dir}, State: filepath.Join(dir, "state")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Down(true)

	begin := func(name, script string) *jobRun {
		t.Helper()
		app := filepath.Join(dir, name+".sh")
		input := filepath.Join(dir, name+".txt")
		for path, text := range map[string]string{app: "#!/bin/sh\n" + script, input: "the text of " + name} {
			if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		j := newJobRun(&s.cfg, s.Info().Run, name, workload.Job{App: app, Workers: 1, Inputs: []workload.Input{{Src: input, Dst: "input"}}, Out: filepath.Join(dir, "out-"+name), JobOptions: workload.JobOptions{Unlisted: true}}, Options{})
		if err := j.check(); err != nil {
			t.Fatal(err)
		}
		if err := j.open(func() error { return s.createJobRecord(j) }); err != nil {
			t.Fatal(err)
		}
		j.origin = newOrigin(t.Context(), j)
		s.enter(t.Context(), j)
		if err := j.submit(t.Context()); err != nil {
			t.Fatal(err)
		}
		return j
	}
	end := func(name string, j *jobRun) {
		t.Helper()
		over, err := j.wait(t.Context(), Stopper{})
		s.remove(j)
		r := j.conclude(over, err, sessionSummary{})
		j.release()
		got, readErr := os.ReadFile(filepath.Join(r.Out, record.WorkerName(0), "stdout"))
		if r.Err != nil || r.Outcome != record.OutcomeOK || readErr != nil || string(got) != "the text of "+name {
			t.Errorf("job %s: outcome %q, error %v, output %q, %v", name, r.Outcome, r.Err, got, readErr)
		}
	}

	end("first", begin("first", "cat input"))

	// Each job ends after the other has started and the test has created the file "free".
	free := filepath.Join(dir, "free")
	script := func(own, other string) string {
		return fmt.Sprintf("cat input; : >%s/%s; while ! [ -e %s/%s ] || ! [ -e %s ]; do sleep 0.02; done", dir, own, dir, other, free)
	}
	a := begin("a", script("a", "b"))
	b := begin("b", script("b", "a"))
	for _, name := range []string{"a", "b"} {
		for _, err := os.Stat(filepath.Join(dir, name)); err != nil; _, err = os.Stat(filepath.Join(dir, name)) {
			select {
			case over := <-a.primary.ended:
				t.Fatalf("job a has ended: %+v, %v", over, a.demand.Cause(over))
			case over := <-b.primary.ended:
				t.Fatalf("job b has ended: %+v, %v", over, b.demand.Cause(over))
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	set, err := staging.Build(t.Context(), inputs.List(&a.job, a.app), staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := fetchAs(t, a.jobID, set.Name(), s, time.Minute); err != nil {
		t.Errorf("the files of job a: %v", err)
	}
	if err := fetchAs(t, b.jobID, set.Name(), s, time.Second); err == nil {
		t.Error("the pilot serves the files of job a as files of job b")
	}
	if err := os.WriteFile(free, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	end("a", a)
	end("b", b)
	if n := logins.Load(); n != 1 {
		t.Errorf("%d logins for three jobs, want 1", n)
	}
}

// fetchAs downloads a file set from the session's pilot on behalf of a job.
func fetchAs(t *testing.T, job wire.JobID, set staging.Name, s *Runner, timeout time.Duration) error {
	t.Helper()
	pilots := s.Info().Pilots
	if len(pilots) == 0 {
		t.Fatal("no pilot is up")
	}
	pilot := pilots[0]
	store, err := staging.OpenStore(t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	return store.Fetch(t.Context(), staging.Request{Job: job, Set: set, Holders: []wire.NodeID{pilot.ID}, Timeout: timeout,
		Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
			return s.session.Endpoint.OpenStream(ctx, id, wire.StreamFetch)
		}})
}

// Jobs are sent to a background session with encoding/gob, which silently omits some kinds of field.
func TestJobIsPlainData(t *testing.T) {
	var walk func(path string, of reflect.Type)
	walk = func(path string, of reflect.Type) {
		if _, ok := reflect.PointerTo(of).MethodByName("GobEncode"); ok || path == "Job.StdinFrom" || strings.HasSuffix(path, ".Script.Directives") {
			return // the type encodes itself, or only the command reads the field
		}
		switch strings.TrimPrefix(path, "Job.PackagesFrom.") {
		case "Getenv", "Warn", "Remark", "Waiting", "Updating":
			return // a job's query has none of these functions
		}
		switch of.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			walk(path, of.Elem())
		case reflect.Func, reflect.Chan, reflect.Interface:
			t.Errorf("%s is a %s", path, of.Kind())
		case reflect.Struct:
			for f := range of.Fields() {
				switch name := path + "." + f.Name; {
				case f.IsExported():
					walk(name, f.Type)
				case f.Name != "_" && name != "Job.PackagesFrom.findings": // Find fills in only its own copy
					t.Errorf("%s is not exported", name)
				}
			}
		}
	}
	walk("Job", reflect.TypeFor[workload.Job]())
}

func TestJobRecordsCapOfSession(t *testing.T) {
	skip.UnlessShell(t)
	dir := t.TempDir()
	cfg := Config{
		SelfPilot: true,
		Sites:     []*sites.Site{sites.LocalSite()},
		Access:    sites.Access{Backends: []gat.Backend{local.Backend{}}, Home: dir},
		State:     filepath.Join(dir, "state"),
	}
	cfg.MaxCost = 5 * iaas.Dollar
	s, err := Up(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Down(true)

	var dollars atomic.Int64
	onEvent := func(e record.Event) {
		if started, ok := e.Data.(record.RunStarted); ok {
			dollars.Store(int64(started.MaxCost))
		}
	}
	job := workload.Job{App: filepath.Join(dir, "app.sh"), Workers: 1, Out: filepath.Join(dir, "out")}
	if err := os.WriteFile(job.App, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if r := s.RunJob(t.Context(), job, Options{Events: onEvent}, Stopper{}); r.Err != nil || dollars.Load() != 5 {
		t.Errorf("got the cap $%d and the error %v, want $5", dollars.Load(), r.Err)
	}
}
