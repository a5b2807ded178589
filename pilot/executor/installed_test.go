//go:build linux

package executor

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

func TestInstalledFallback(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "own"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		program wire.Binary
		starter bool
		asked   string
		warns   bool // if the worker fails
		refused bool
	}{
		"the host has it":      {program: wire.Binary{Name: "own", Machine: runtime.GOARCH}},
		"the host lacks it":    {program: wire.Binary{Name: "tool", Machine: runtime.GOARCH}, asked: "bin/tool", warns: true},
		"it starts others":     {program: wire.Binary{Name: "make", Machine: runtime.GOARCH}, starter: true, asked: "bin/make"},
		"it cannot run":        {program: wire.Binary{Name: "tool", Machine: "other"}, refused: true},
		"a script may skip it": {program: wire.Binary{Name: "tool", Machine: "other", Optional: true}, warns: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPackagesTest(t)
			p.x.Environment.env = []string{"PATH=" + bin}
			work, err := p.x.supervisor.NewWorkDir(0, "worker")
			if err != nil {
				t.Fatal(err)
			}
			defer work.Remove()

			needs := &wire.Needs{Installed: []wire.Installed{{Binary: c.program, Package: "tools", Starter: c.starter}}}
			program := &wire.Program{Packages: []wire.Layer{{Name: wire.Digest{9}, Except: true, Needs: needs}}}
			job := wire.JobID{7}
			a, ctx := newAttempt(t.Context(), p.x, core.Start{Key: wire.Key{Job: job}, Slots: []int{0}, Program: program, Primary: wire.NodeID{1}})
			a.workDir = work
			layers, err := plainInstaller(t, a).packages(ctx)
			defer p.x.installs.drop(job)

			if got := strings.Join(p.asked, "|"); got != c.asked || (err != nil) != c.refused {
				t.Fatalf("got the requests %q and the error %v", got, err)
			}
			if err != nil {
				return
			}
			warnings := layers[0].review(wire.Exit{Reason: wire.ExitProgram, Code: 1}, nil)
			if strings.Contains(strings.Join(warnings, "\n"), "--with tools") != c.warns {
				t.Errorf("a failure has the warnings %q", warnings)
			}
			if warnings := layers[0].review(wire.Exit{Reason: wire.ExitProgram}, nil); warnings != nil {
				t.Errorf("a success has the warnings %q", warnings)
			}
		})
	}
}
