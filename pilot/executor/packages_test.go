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
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging"
)

// packagesTest is a pilot whose home has packages with these steps.
type packagesTest struct {
	*testing.T
	x     *Executor
	asked []string // what the host lacked, each time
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
	home := new(staging.Library)
	home.Add(wire.JobID{7}, set)
	p := &packagesTest{T: t, x: newExecutor(t, 2)}
	p.x.installs.ask = func(_ *attempt, _ context.Context, want *wire.PackagesWanted) (staging.Name, error) {
		p.asked = append(p.asked, strings.Join(want.Lacks, ","))
		return set.Name(), nil
	}
	p.x.files.open = func(context.Context, wire.NodeID) (staging.Stream, error) {
		ours, theirs := net.Pipe()
		go staging.Serve(t.Context(), pipeStream{theirs}, home.Lookup)
		return pipeStream{ours}, nil
	}
	return p
}

// worker has a worker of the job get its packages, in a slot.
func (p *packagesTest) worker(slot int) (*install.Place, error) {
	program := &wire.Program{Argv: []string{"x"}, Packages: wire.Digest{9}}
	t, ctx := newAttempt(p.Context(), p.x, core.Start{Key: wire.Key{Job: wire.JobID{7}, Rank: uint32(slot), Attempt: 1}, Slots: []int{slot}, Program: program, Primary: wire.NodeID{1}})
	return t.packages(ctx)
}

// gone fails the test if anything of an installation is left.
func (p *packagesTest) gone() {
	p.Helper()
	if left, err := os.ReadDir(p.x.installs.store.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) || len(left) > 0 {
		p.Errorf("left: %v, %v", left, err)
	}
}

func shell(line string) install.Step {
	return install.Step{Argv: []string{"sh", "-c", line, "sh", install.Tree}}
}

// The first worker installs, the next one finds it.
func TestPackages(t *testing.T) {
	p := newPackagesTest(t, shell(`echo . >"$1/file"`))
	for slot := range 2 {
		place, err := p.worker(slot)
		if err != nil {
			t.Fatal(err)
		}
		if env := place.Environ([]string{"PATH=/bin"}); env[0] != "PATH="+place.Tree()+":/bin" {
			t.Errorf("environment %v", env)
		}
	}
	if len(p.asked) != 1 {
		t.Errorf("home was asked %d times", len(p.asked))
	}
}

// An installation that does not end is ended, with all that it has started and written.
func TestPackagesHang(t *testing.T) {
	p := newPackagesTest(t, shell(`echo . >"$1/file"; sleep 1000 & sleep 1000`))
	p.x.installs.most = 500 * time.Millisecond
	began := time.Now()
	if _, err := p.worker(0); err == nil || !strings.Contains(err.Error(), "not installed within 500ms") {
		t.Errorf("got %v", err)
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v", took)
	}
	p.gone()
	if _, err := p.worker(1); err == nil || len(p.asked) != 1 {
		t.Errorf("the next worker tries again: %v, asked %d times", err, len(p.asked))
	}
}

// One that fills the disk is ended before it has.
func TestPackagesFillDisk(t *testing.T) {
	p := newPackagesTest(t, shell(`head -c 1000000 /dev/zero >"$1/file"; sleep 1000`))
	p.x.installs.room = 1 << 60
	if _, err := p.worker(0); err == nil || !strings.Contains(err.Error(), "is full") {
		t.Errorf("got %v", err)
	}
	p.gone()
}

// Home is asked once more for what a host lacks, and the reason is told in the end.
func TestPackagesLack(t *testing.T) {
	step := shell(`echo "no interpreter found" >&2; exit 2`)
	step.Lacks = "Python 3.99"
	p := newPackagesTest(t, step)
	if _, err := p.worker(0); err == nil || !strings.Contains(err.Error(), "there is no Python 3.99: sh: exit status 2: no interpreter found") {
		t.Errorf("got %v", err)
	}
	if got := strings.Join(p.asked, "|"); got != "|Python 3.99" {
		t.Errorf("home was asked for %q", got)
	}
	p.gone()
}
