//go:build linux

package workload_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestInputsOnPath(t *testing.T) {
	dir := newProject(t)
	top := t.TempDir()
	var err error
	for _, name := range strings.Fields("bin/tool bin/other app/bin/solve app/bin/solve-2 off/bin/hidden venv/bin/pip venv/pyvenv.cfg") {
		file := filepath.Join(top, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("#!/bin/sh\n"), 0o700))
	}
	err = errors.Join(err, os.Symlink("../app/bin/solve", top+"/bin/solve"), os.Symlink("../app/bin/solve-2", top+"/bin/newer"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", top+"/bin:"+top+"/venv/bin:"+os.Getenv("PATH"))

	for _, c := range []struct{ input, line, path, added string }{
		{"bin/tool", "tool 1", "/.zorilla-programs", ".zorilla-programs/tool"},
		{"bin/tool", "./app.sh", "/.zorilla-programs", ".zorilla-programs/tool"}, // any program may start it
		{"bin", "./app.sh", "/bin", ""},
		{"app", "solve 1", "/app/bin", ""},
		{"app", "newer 1", "/.zorilla-programs", ".zorilla-programs/newer"},
		{"app/bin/solve-2", "newer 1", "/.zorilla-programs", ".zorilla-programs/newer"},
		{"off", "hidden 1", "/off/bin", ""},
		{"off/bin/hidden", "hidden 1", "/.zorilla-programs", ".zorilla-programs/hidden"},
		{"off", "tool 1", "", ""},
		{"off/bin/hidden", "tool 1", "", ""},
		{"venv", "./app.sh", "", ""},
	} {
		spec := workload.Spec{Dir: dir, Command: strings.Fields(c.line), Packages: "none", Inputs: []workload.Input{{Src: filepath.Join(top, c.input)}}}
		job := resolve(t, spec, workload.Target{Remote: true})

		var path, added string
		for _, entry := range job.SearchPaths {
			if entry.Variable == "PATH" {
				path += strings.TrimPrefix(entry.Dir, wire.DirMark)
			}
		}
		for _, in := range job.Inputs[1:] {
			added += in.Dst
		}
		if path != c.path || added != c.added || job.MayProvide("tool") != (c.path != "") {
			t.Errorf("--input %s %s: got the PATH %q and the inputs %q, want %q and %q", c.input, c.line, path, added, c.path, c.added)
		}
	}
}
