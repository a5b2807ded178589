//go:build linux

package executor

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// newHost returns a directory that stands for a host's home directory, with a file at each of the paths.
func newHost(t *testing.T, files ...string) string {
	t.Helper()
	namespaces := "-m"
	if mountns.NeedsUserNamespace() {
		namespaces = "-rm"
	}
	home := realPath(t.TempDir())
	if exec.CommandContext(t.Context(), "unshare", namespaces, "mount", "--bind", home, home).Run() != nil {
		t.Skip("this user cannot create a mount namespace")
	}

	for _, name := range files {
		file := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("host\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return home
}

// runTwoTasks runs a script twice in one worker, whose inputs have the file "data". It returns the tasks' result directories.
func runTwoTasks(t *testing.T, overlayfs boot.Overlayfs, program wire.Program, script string) map[uint32]string {
	t.Helper()
	x := newExecutor(t, 1)
	x.Overlayfs = overlayfs
	program.Argv = []string{"/bin/sh", "-ec", script}
	program.Runtime = "native"
	s := newSweepOn(t, x, map[string]string{"data": "sent\n"}, program, &sweep.Task{Number: 1}, &sweep.Task{Number: 2})
	s.sendBatch(false, 0, 2)

	ends, places := s.awaitEnds(2)
	for _, end := range ends {
		if !end.Exit.OK() {
			stderr, _ := os.ReadFile(filepath.Join(places[end.Index], "stderr"))
			t.Fatalf("task %d: %+v: %s", end.Index, end.Exit, stderr)
		}
	}
	return places
}

func wantFile(t *testing.T, dir, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(filepath.Join(dir, name)); strings.TrimSpace(string(got)) != want {
		t.Errorf("%s has %q, want %q: %v", name, got, want, err)
	}
}

// Another host may lack the project's path, or have a stale copy there. A new file such as ../beside must be returned as a
// result, and must not be left on the host.
func TestProjectPathOnOtherHost(t *testing.T) {
	for _, overlayfs := range []boot.Overlayfs{boot.OverlayfsNever, boot.OverlayfsAlways} {
		for name, path := range map[string]string{"stale": "project", "missing": "code/project", "no top": "/Users-of-a-test/me/project"} {
			t.Run(string(overlayfs)+"/"+name, func(t *testing.T) {
				home := newHost(t, "project/data", "other/file")
				if !filepath.IsAbs(path) {
					path = filepath.Join(home, path)
				}

				program := wire.Program{ProjectPath: &wire.ProjectPath{Path: path, Identity: "another machine"}}
				program.Env = []string{"P=" + path, "H=" + home}
				places := runTwoTasks(t, overlayfs, program, `
					test ! -e ../beside
					echo $(pwd -P) "$PWD" $(cat "$P/data" "$H/other/file") >seen
					mv seen "$P/out"
					ln -s "$P/out" link
					echo $ZORILLA_TASK >../beside`)

				for index, number := range []string{"1", "2"} {
					place := places[uint32(index)]
					wantFile(t, place, "link", path+" "+path+" sent host")
					wantFile(t, place, "zorilla-outside/beside", number)
				}
				if entries, _ := os.ReadDir(home); len(entries) != 2 || exists(filepath.Join(path, "out")) {
					t.Errorf("the tasks have written to the host, which has %v", entries)
				}
			})
		}
	}
}

func TestProjectPathHidesNothingNeeded(t *testing.T) {
	environment := func(project string) wire.Program {
		venv := filepath.Join(project, ".venv")
		layer := wire.Layer{Except: true, Env: []string{"VIRTUAL_ENV=" + venv}, Links: []wire.Link{{Path: ".venv", Target: venv}}}
		return wire.Program{Packages: []wire.Layer{layer}}
	}
	variable := func(name string) func(string) wire.Program {
		return func(project string) (p wire.Program) {
			p.Env = []string{"PYTHONPATH=/usr:" + filepath.Join(project, name)}
			return p
		}
	}

	for _, c := range []struct {
		name      string
		program   func(project string) wire.Program
		reads     string // a file that must be readable, relative to the project's path
		isMounted bool
	}{
		{"environment", environment, ".venv/bin/python", true},
		{"sent", variable("data"), "data", true},
		{"not sent", variable("lib"), "lib/built.so", false},
		{"earlier result", variable("zorilla-runs"), "zorilla-runs/run/file", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			project := filepath.Join(newHost(t, "project/data", "project/"+c.reads), "project")
			program := c.program(project)
			program.ProjectPath = &wire.ProjectPath{Path: project, Identity: disk.Identity(project)}
			program.Env = append(program.Env, "P="+project)

			places := runTwoTasks(t, boot.OverlayfsAlways, program, `cat "$P/`+c.reads+`" >/dev/null; pwd -P >seen`)
			seen, _ := os.ReadFile(filepath.Join(places[1], "seen"))
			if isMounted := string(seen) == project+"\n"; isMounted != c.isMounted {
				t.Errorf("the task ran in %s, and the project is %s", seen, project)
			}
		})
	}
}

// A list or a compiled program may have the absolute path of a file that only the host has.
func TestProjectPathHidesNoUsedFile(t *testing.T) {
	for _, c := range []struct {
		name      string
		file      string // only the host has it
		used      string
		isOwn     bool
		namedBy   string
		isMounted bool
	}{
		{"own project", "ignored/a", "ignored*", true, "", false},
		{"own project, named", "ignored/a", ".", true, "run.sh", false},
		{"other project", "ignored/a", "ignored/a*", false, "", false},
		{"unused", "ignored/a", "data*", true, "", true},
		{"unused in other project", "ignored/a", "data*", false, "run.sh", true},
		{"history", ".git/objects/a", ".", true, "", true},
		{"cache", "__pycache__/a.pyc", ".", true, "", true},
		{"earlier run", "zorilla-runs/run/report.json", ".", true, "", true},
		{"used earlier run", "zorilla-runs/run/report.json", "zorilla-runs/run*", true, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			project := filepath.Join(newHost(t, "project/data", "project/"+c.file), "project")
			wanted := &wire.ProjectPath{Path: project, NamedBy: c.namedBy, Used: []string{c.used}}
			if c.isOwn {
				wanted.Identity = disk.Identity(project)
			}

			places := runTwoTasks(t, boot.OverlayfsNever, wire.Program{ProjectPath: wanted}, "pwd -P >seen")
			seen, _ := os.ReadFile(filepath.Join(places[1], "seen"))
			if isMounted := string(seen) == project+"\n"; isMounted != c.isMounted {
				t.Errorf("the task ran in %s, and the project is %s", seen, project)
			}
		})
	}
}

// Without the mount, a program that names the project's path would use another host's stale files.
func TestNamedProjectPathWithoutMount(t *testing.T) {
	project := t.TempDir()
	for _, c := range []struct {
		wanted    wire.ProjectPath
		isRefused bool
	}{
		{wire.ProjectPath{Path: project, Identity: "another machine", NamedBy: "run.sh"}, true},
		{wire.ProjectPath{Path: project, Identity: "another machine"}, false},
		{wire.ProjectPath{Path: project, Identity: disk.Identity(project), NamedBy: "run.sh"}, false},
	} {
		mpi := &wire.Program{ProjectPath: &c.wanted, Once: new(wire.Once)}
		w := &workerSettings{program: mpi, inputs: new(jobInputs)}
		l := &launch{attempt: &attempt{log: slog.New(slog.DiscardHandler)}}
		l.x = new(Executor)

		_, err := mountProject(t.Context(), w, l)
		if _, isRefused := errors.AsType[unfitError](err); isRefused != c.isRefused {
			t.Errorf("%+v: got the error %v", c.wanted, err)
		}
	}
}

// A relative path must not lead a program to the files that another host has beside the project.
func TestProjectPathExposesNoUsedFile(t *testing.T) {
	for used, wantsMount := range map[string]bool{"results": false, "*": false, "other": true} {
		home := newHost(t, "results/file")
		project := filepath.Join(home, "project")
		program := wire.Program{ProjectPath: &wire.ProjectPath{Path: project, UsedAbove: []string{used}}}

		places := runTwoTasks(t, boot.OverlayfsNever, program, "pwd -P >seen")
		seen, _ := os.ReadFile(filepath.Join(places[1], "seen"))
		if isMounted := string(seen) == project+"\n"; isMounted != wantsMount {
			t.Errorf("with ../%s, the task ran in %s", used, seen)
		}
	}
}
