//go:build linux

package libraries

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

func TestFindInstalled(t *testing.T) {
	program, err := os.ReadFile("/bin/sh")
	if err != nil {
		t.Skip(err)
	}
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range strings.Fields("usr/tool usr/xz usr/perl usr/setuid usr/input usr/sbin/admin opt/vendor") {
		file := filepath.Join(top, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, program, 0o700))
	}
	err = errors.Join(err,
		os.Chmod(top+"/usr/setuid", 0o700|fs.ModeSetuid),
		os.WriteFile(top+"/usr/script", []byte("#!/bin/sh\n"), 0o700),
		os.Symlink("tool", top+"/usr/alias"),
		os.Symlink("tool", top+"/usr/sbatch"),
		os.Symlink("perl", top+"/usr/lang"),
		os.Symlink("../opt/vendor", top+"/usr/linked"),
		os.Symlink("../usr/tool", top+"/opt/wrapper"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", top+"/usr:"+top+"/opt")

	// find returns the programs that are sent. An optional one has a question mark, and a known package follows "=".
	find := func(line string, room int, local bool) string {
		words := strings.Fields(line)
		calls := command.Literal(top, append([]string{filepath.Base(words[0])}, words[1:]...), true).Calls()
		if strings.Contains(line, ";") {
			calls = command.Literal(top, []string{"sh", "-c", line}, true).Calls()
		}
		o := &source.FallbackOptions{Calls: calls, Runtime: "command", Dir: top, Typed: words[0], Local: local}
		o.WorkerPath = func(file string) (string, bool) { return "", filepath.Base(file) == "input" }

		_, needs := findInstalled(o, room, func(file string) bool { return strings.HasPrefix(file, top+"/usr/") })
		if needs == nil {
			return ""
		}
		var names []string
		for _, p := range needs.Installed {
			names = append(names, strings.TrimSuffix(p.Name+map[bool]string{true: "?"}[p.Optional]+"="+p.Package, "="))
		}
		return strings.Join(names, " ")
	}

	for line, want := range map[string]string{
		"tool 1":                          "tool",
		"alias; xz":                       "alias? xz?=xz",
		top + "/usr/sbin/admin":           "admin",
		"perl; lang; sbatch":              "",
		"setuid; script; input; missing":  "",
		"vendor; linked; wrapper; ./tool": "",
	} {
		if got := find(line, wire.MaxProgram, false); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	if got := find("tool", 1, false) + find("tool", wire.MaxProgram, true); got != "" {
		t.Errorf("got %q without room, or for local workers", got)
	}
}

// A sent program loads the library that it loads on this machine, even if the host has another of that name.
func TestInstalledGetsOwnLibrary(t *testing.T) {
	if _, err := exec.LookPath("cc"); err != nil {
		t.Skip(err)
	}
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "sh", "-ec", `mkdir own host project
		echo 'int f(void) { return 0; }' >f.c; cc -shared -fPIC -o own/libf.so f.c; cp own/libf.so host
		echo 'int f(void); int main(void) { return f(); }' >m.c; cc -o tool m.c -Lown -lf
		cp own/libf.so own/libpam.so; cc -o unlock m.c -Lown -lpam`)
	build.Dir = top
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	t.Setenv("PATH", top)

	calls := command.Literal(top, []string{"sh", "-c", "tool; unlock"}, true).Calls() // the latter is a tool for logins
	lacks := func(libraryPath string, untrusted project.Boundary) string {
		o := &source.FallbackOptions{Calls: calls, Dir: top + "/project", LibraryPath: libraryPath, Untrusted: untrusted}
		o.WorkerPath = func(string) (string, bool) { return "", false }
		o.Warn = func(string) {}
		_, needs := findInstalled(o, wire.MaxProgram, func(string) bool { return true })
		host := native.ThisHost(native.NewLoader(top, top+"/host"))
		return strings.Join(host.CheckInstalled(needs, func(string) bool { return false }).Lacks, " ")
	}
	if got := lacks(top+"/own", project.Boundary{}); got != "bin/tool libf.so" {
		t.Errorf("the host gets %q", got)
	}

	// A link in an untrusted project does not cause a file of the user to be sent.
	if err := os.Symlink("../own/libf.so", top+"/project/libf.so"); err != nil {
		t.Fatal(err)
	}
	if got := lacks(".", project.Boundary{Dir: top + "/project"}); got != "bin/tool" {
		t.Errorf("the host of an untrusted project gets %q", got)
	}
}

// A host's programs come before the copies, and only the copies find the libraries that are sent.
func TestInstalledEnvironment(t *testing.T) {
	in := &Installed{Commands: []Library{{Name: "tool"}}, Libraries: []Library{{Name: "libf.so"}}}
	w := &source.Plan{Lacks: []string{"bin/tool", "libf.so"}}
	if err := in.Plan(w); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"PATH={PATH}:" + install.Tree + "/bin",
		"LD_LIBRARY_PATH+=$ORIGIN/" + install.LibrariesBeside + ":{LD_LIBRARY_PATH}",
		"LD_LIBRARY_PATH?=$ORIGIN/" + install.LibrariesBeside,
	}
	if !slices.Equal(w.Recipe.Env, want) {
		t.Errorf("got %q, want %q", w.Recipe.Env, want)
	}

	for _, lacks := range []string{"bin/other", "bin/tool libother.so", "bin/tool ../key", "libf.so"} {
		if in.Plan(&source.Plan{Lacks: strings.Fields(lacks)}) == nil {
			t.Errorf("a host can request %s", lacks)
		}
	}
}

func TestIsOfDistribution(t *testing.T) {
	for file, want := range map[string]bool{
		"/usr/bin/a":       true,
		"/bin/a":           true,
		"/usr/lib/x/a":     true,
		"/usr/local/bin/a": false,
		"/opt/x/bin/a":     false,
		"/usr/games/a":     true,
		"/usr/libexec/a":   true,
		"/usr/vendor/a":    false,
		"/home/me/bin/a":   false,
	} {
		if isOfDistribution(file) != want {
			t.Errorf("isOfDistribution(%q) is not %v", file, want)
		}
	}
}

func TestMarksToolOfHost(t *testing.T) {
	for name, want := range map[string]bool{"libjli.so": true, "libpam.so.0": true, "libslurm.so.38": true, "libz.so.1": false} {
		if marksToolOfHost(wire.Import{Name: name}) != want {
			t.Errorf("marksToolOfHost(%q) is not %v", name, want)
		}
	}
}
