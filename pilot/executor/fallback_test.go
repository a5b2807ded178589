//go:build linux

package executor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A host requests Java only if its own is too old. It caches the runtimes for different releases separately.
func TestJavaFallback(t *testing.T) {
	home := t.TempDir()
	err := errors.Join(
		os.Mkdir(filepath.Join(home, "bin"), 0o700),
		os.WriteFile(filepath.Join(home, "bin", "java"), nil, 0o700),
		os.WriteFile(filepath.Join(home, "release"), []byte(`JAVA_VERSION="11"`), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	p := newPackagesTest(t)
	p.x.Environment.env = []string{"PATH=/none"}
	p.x.finder = &runtimes.Finder{Getenv: func(string) string { return home }, Dirs: []string{}}
	work, err := p.x.supervisor.NewWorkDir(0, "worker")
	if err != nil {
		t.Fatal(err)
	}
	defer work.Remove()
	for i, c := range []struct {
		release uint32
		asked   string // all requests so far
	}{{11, ""}, {17, "Java 17"}, {17, "Java 17"}, {21, "Java 17|Java 21"}} {
		program := &wire.Program{Packages: []wire.Layer{{Name: wire.Digest{9}, Except: true, Needs: &wire.Needs{Java: c.release}}}}
		job := wire.JobID{7}
		a, ctx := newAttempt(t.Context(), p.x, core.Start{Key: wire.Key{Job: job, Attempt: uint32(i)}, Slots: []int{0}, Program: program, Primary: wire.NodeID{1}})
		a.workDir = work
		layers, err := plainInstaller(t, a).packages(ctx)
		if err != nil {
			t.Fatal(err)
		}
		path := valueOf(install.Environ(nil, layers[0].env), "PATH")
		if got := strings.Join(p.asked, "|"); got != c.asked || strings.Contains(path, home) != (c.asked == "") {
			t.Errorf("Java %d: the requests are %q, want %q; the PATH is %s", c.release, got, c.asked, path)
		}
		p.x.installs.drop(job)
	}
}

func TestIllegalInstruction(t *testing.T) {
	for name, c := range map[string]struct {
		exit  wire.Exit
		has   []string
		unfit bool
	}{
		"older processor":   {wire.Exit{Signal: 4}, []string{"avx2"}, true},
		"in a shell":        {wire.Exit{Code: 132}, []string{"avx2"}, true},
		"same processor":    {wire.Exit{Signal: 4}, []string{"avx2", "avx512f"}, false},
		"unknown processor": {wire.Exit{Signal: 4}, nil, false},
		"another signal":    {wire.Exit{Signal: 11}, []string{"avx2"}, false},
	} {
		l := &launch{enclosure: enclosure{x: &Executor{features: func() []string { return c.has }}}}
		w := workerSettings{program: &wire.Program{Packages: []wire.Layer{{Needs: &wire.Needs{Features: []string{"avx2", "avx512f"}}}}}}
		if _, err := explainFailure(t.Context(), w, l); err != nil {
			t.Fatal(err)
		}
		var o outcome
		o.Exit = c.exit
		o.Exit.Reason = wire.ExitProgram
		l.runExitHooks(&o)
		if (o.Unfit != 0) != c.unfit || (o.Exit.Reason != wire.ExitProgram) != c.unfit || strings.Contains(o.Exit.Why.Detail, "avx512f") != c.unfit {
			t.Errorf("%s: got %+v", name, o.Result)
		}
	}
}

func TestCheckShadows(t *testing.T) {
	sent := t.TempDir()
	host := t.TempDir()
	for path, text := range map[string]string{sent + "/same": "a", host + "/same": "a", sent + "/other": "a", host + "/other": "b"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]error{"same": nil, "other": errShadowed} {
		if err := checkShadows([]string{filepath.Join(host, name)}, sent); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}
