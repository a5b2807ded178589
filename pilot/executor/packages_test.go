//go:build linux

package executor

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/staging"
)

// packagesTest is an executor with a fake launcher that serves a package recipe.
type packagesTest struct {
	*testing.T
	x     *Executor
	asked []string // the missing prerequisites in each request to the launcher

	reports chan sentReport
}

type sentReport struct {
	inventory.Report
	packages inventory.List
}

func newPackagesTest(t *testing.T, steps ...install.Step) *packagesTest {
	t.Helper()
	recipe, err := json.Marshal(install.Recipe{Steps: steps, Env: []string{"PATH=" + install.Tree + ":{PATH}"}})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), install.RecipeName)
	if err := os.WriteFile(file, recipe, 0o600); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: file}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	origin := new(staging.Library)
	origin.Add(wire.JobID{7}, set)
	p := &packagesTest{T: t, x: newExecutor(t, 2), reports: make(chan sentReport, 8)}
	p.x.installs.request = func(_ *attempt, _ context.Context, want *wire.PackagesWanted) (staging.Name, error) {
		p.asked = append(p.asked, strings.Join(want.Lacks, ","))
		return set.Name(), nil
	}
	p.x.installs.report = func(_ *attempt, _ context.Context, r inventory.Report, list inventory.List) error {
		p.reports <- sentReport{r, list}
		return nil
	}
	p.x.files.open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		ours, theirs := net.Pipe()
		go staging.Serve(t.Context(), pipeStream{theirs}, origin.Lookup)
		return pipeStream{ours}, nil
	}
	return p
}

// plainInstaller returns the installer of a worker that is not isolated.
func plainInstaller(t *testing.T, a *attempt) installer {
	t.Helper()
	w, l := a.newLaunch()
	if _, err := planIsolation(t.Context(), *w, l); err != nil {
		t.Fatal(err)
	}
	return newInstaller(&l.enclosure)
}

// worker installs or finds the job's packages for a worker in the given slot.
func (p *packagesTest) worker(slot int) ([]layer, error) {
	program := &wire.Program{Argv: []string{"x"}, Packages: []wire.Layer{{Name: wire.Digest{9}, Except: true}}}
	t, ctx := newAttempt(p.Context(), p.x, core.Start{Key: wire.Key{Job: wire.JobID{7}, Rank: uint32(slot), Attempt: 1}, Slots: []int{slot}, Program: program, Primary: wire.NodeID{1}})
	return plainInstaller(p.T, t).packages(ctx)
}

// checkRemoved fails the test if any file of an installation remains.
func (p *packagesTest) checkRemoved() {
	p.Helper()
	if left, err := os.ReadDir(p.x.installs.store.Dir); (err != nil && !errors.Is(err, fs.ErrNotExist)) || len(left) > 0 {
		p.Errorf("files remain in the store: %v, %v", left, err)
	}
}

func shell(line string) install.Step {
	return install.Step{Argv: []string{"sh", "-c", line, "sh", install.Tree}}
}

// The first worker installs the packages, and the next one reuses them.
func TestPackages(t *testing.T) {
	p := newPackagesTest(t, shell(`echo . >"$1/file"`))
	for slot := range 2 {
		layers, err := p.worker(slot)
		if err != nil {
			t.Fatal(err)
		}
		tree := p.x.installs.of(wire.JobID{7}).places[0].Tree()
		if env := install.Environ([]string{"PATH=/bin"}, layers[0].env); env[0] != "PATH="+tree+":/bin" {
			t.Errorf("environment %v", env)
		}
	}
	if len(p.asked) != 1 {
		t.Errorf("%d requests to the launcher, want 1", len(p.asked))
	}
}

// The launcher is replaced while a pilot downloads packages. The pilot asks the new one for them.
func TestPackagesFromNewLauncher(t *testing.T) {
	p := newPackagesTest(t, shell(`echo . >"$1/file"`))
	successor := wire.NodeID{2}
	open := p.x.files.open
	p.x.files.open = func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
		if holder == successor {
			return open(ctx, holder)
		}
		p.x.primaries.Store(wire.JobID{7}, core.PrimaryChange{Launcher: successor, Source: successor})
		return nil, net.ErrClosed
	}

	if _, err := p.worker(0); err != nil || len(p.asked) != 2 {
		t.Errorf("got %v after %d requests, want success after 2", err, len(p.asked))
	}
}

// The pilot reports a layer once for each job, also if the host had the layer already.
func TestPackagesAreReported(t *testing.T) {
	p := newPackagesTest(t, shell(`mkdir "$1/conda-meta"; : >"$1/conda-meta/lua-5.4-h1.json"`))
	want := inventory.List{{Ecosystem: inventory.Conda, Name: "lua", Version: "5.4", Build: "h1"}}
	for _, cached := range []bool{false, true} {
		for slot := range 2 {
			if _, err := p.worker(slot); err != nil {
				t.Fatal(err)
			}
		}
		<-p.x.installs.of(wire.JobID{7}).reported
		if len(p.reports) != 1 {
			t.Fatalf("cached %v: %d reports, want 1", cached, len(p.reports))
		}
		if got := <-p.reports; !slices.Equal(got.packages, want) || (got.Took == 0) != cached {
			t.Errorf("cached %v: got %+v, want the packages %v", cached, got, want)
		}
		p.x.installs.drop(wire.JobID{7})
	}
}

// An installation that times out is killed, and its files are removed.
func TestInstallTimeout(t *testing.T) {
	p := newPackagesTest(t, shell(`echo . >"$1/file"; sleep 1000 & sleep 1000`))
	p.x.installs.timeout = 500 * time.Millisecond
	began := time.Now()
	if _, err := p.worker(0); err == nil || !strings.Contains(err.Error(), "500ms") {
		t.Errorf("got %v, want an error with the timeout", err)
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("the installation was stopped only after %v", took)
	}
	p.checkRemoved()
	if _, err := p.worker(1); err == nil || len(p.asked) != 1 {
		t.Errorf("next worker: got %v after %d requests, want the cached error after 1", err, len(p.asked))
	}
}

// An installation is stopped before it fills the disk.
func TestPackagesFillDisk(t *testing.T) {
	p := newPackagesTest(t, shell(`head -c 1000000 /dev/zero >"$1/file"; sleep 1000`))
	p.x.installs.minFree = 1 << 60
	if _, err := p.worker(0); !errors.Is(err, errDiskFull) || whyNotPrepared(err).Code != wire.ReasonNoSpace {
		t.Errorf("got %v, want errDiskFull", err)
	}
	p.checkRemoved()
}

// The pilot requests a missing prerequisite once. If the step still fails, the error has the step's
// output.
func TestInstallMissingPrerequisite(t *testing.T) {
	step := shell(`echo "no interpreter found" >&2; exit 2`)
	step.Lacks = "Python 3.99"
	p := newPackagesTest(t, step)
	_, err := p.worker(0)
	lacking, ok := errors.AsType[*install.LackingError](err)
	if !ok || lacking.What != step.Lacks || !strings.Contains(err.Error(), step.Lacks) || !strings.Contains(err.Error(), "no interpreter found") {
		t.Errorf("got %v, want a LackingError with the step's output", err)
	}
	if got := strings.Join(p.asked, "|"); got != "|Python 3.99" {
		t.Errorf("the requests named the prerequisites %q", got)
	}
	p.checkRemoved()
}

// A layer's hook runs in the worker's directory, and the worker gets its variables. Its failure stops the start.
func TestPackageHook(t *testing.T) {
	for line, want := range map[string]string{`printf 'A=%s\0PWD=/\0' "$PWD"`: "", "echo broken >&2; exit 3": "broken"} {
		x := newExecutor(t, 1)
		program := &wire.Program{Argv: []string{"/bin/true"}, Packages: []wire.Layer{{Except: true, Hook: []string{"sh", "-c", line}}}}
		a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Program: program})
		w, l := a.newLaunch()
		undo, err := x.pipeline.prepare(ctx, w, l)
		if want != "" {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want an error with the hook's output", line, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if dir := w.dir.Path(); valueOf(l.spec.Env, "A") != dir || valueOf(l.spec.Env, "PWD") != dir {
			t.Errorf("%s: the worker in %s has the environment %q", line, dir, l.spec.Env)
		}
		undo.run()
	}
}

// A job of sbatch finds its virtual environment at the usual path, also if a fallback is activated after it.
func TestSubmittedEnvironmentBeforeFallback(t *testing.T) {
	dir, err := newExecutor(t, 1).supervisor.NewWorkDir(0, "worker")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Remove()
	w := workerSettings{dir: dir, layers: []layer{{env: []string{"VIRTUAL_ENV=/installed"}}, {fallback: true}}}
	binds, err := w.submitBinds(&wire.Submitted{Root: "/project", Environment: "/venv"})
	if err != nil || binds[0].Path != "/venv" || binds[0].Real != "/installed" {
		t.Errorf("got %+v, %v; want /installed at /venv", binds, err)
	}
}
