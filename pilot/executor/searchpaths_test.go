//go:build linux

package executor

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// searchEnv returns the variables of a worker with a layer in dir. WORKER stands for the worker's directory.
func searchEnv(t *testing.T, host *Environment, dir string, list inventory.List, own ...wire.SearchDir) []string {
	t.Helper()
	x := newExecutor(t, 1)
	work, err := x.supervisor.NewWorkDir(0, "worker")
	if err != nil {
		t.Fatal(err)
	}
	defer work.Remove()
	host.ready = x.Environment.ready
	host.stop = x.Environment.stop
	x.Environment = host

	l := &launch{enclosure: enclosure{x: x}}
	w := workerSettings{dir: work, program: &wire.Program{SearchPaths: own}, layers: []layer{{dir: dir, packages: list}}}
	l.spec.Env = withoutSitePaths(w, l, slices.Clone(host.env))
	if err := setSearchPaths(w, l); err != nil {
		t.Fatal(err)
	}
	return strings.Fields(strings.ReplaceAll(strings.Join(l.spec.Env, " "), work.Path(), "WORKER"))
}

// A site keeps its settings for exactly the languages that were not sent.
func TestSiteCannotShadow(t *testing.T) {
	variablesOf := func(l searchpath.Language) []string { return slices.Concat(l.Paths, l.Options, l.Overrides) }
	var login []string
	for _, language := range searchpath.Languages() {
		for _, name := range variablesOf(language) {
			login = append(login, name+"=/site")
		}
	}
	for _, sent := range searchpath.Languages() {
		if sent.Conda == "" {
			continue // the loader
		}
		env := searchEnv(t, &Environment{env: login}, "", inventory.List{{Ecosystem: inventory.Conda, Name: sent.Conda, Version: "1.0"}})
		for _, language := range searchpath.Languages() {
			for _, name := range variablesOf(language) {
				if isKept := valueOf(env, name) != ""; isKept == (language.Name == sent.Name) {
					t.Errorf("with %s, the worker has %s=%s", sent.Name, name, valueOf(env, name))
				}
			}
		}
		for _, kv := range sent.NoUserFiles {
			if !slices.Contains(env, kv) {
				t.Errorf("with %s, the worker lacks %s", sent.Name, kv)
			}
		}
	}
}

func TestOrderOfSearchPaths(t *testing.T) {
	dir := t.TempDir()
	library := filepath.Join(dir, "tree", "env", "lib", "R", "library")
	if err := os.MkdirAll(library, 0o700); err != nil {
		t.Fatal(err)
	}
	venv := inventory.List{{Ecosystem: inventory.Python, Name: "python", Version: "3.12.1"}}
	r := inventory.List{{Ecosystem: inventory.Conda, Name: "r-base", Version: "4.4.1"}}
	java := inventory.List{{Ecosystem: inventory.Java, Name: "java", Version: "17"}}
	own := []wire.SearchDir{{Variable: "PYTHONPATH", Dir: "/mine", Local: true}, {Variable: "PYTHONPATH", Dir: wire.DirMark + "/src"}}
	for name, c := range map[string]struct {
		profile, setup string
		terminal       bool
		list           inventory.List
		want           string
	}{
		"nothing sent": {profile: "PYTHONPATH=/old", want: "PYTHONPATH=WORKER/src:/old"},
		"profile":      {profile: "PYTHONPATH=/old", list: venv, want: "PYTHONPATH=WORKER/src ZORILLA_SITE_PYTHONPATH=/old PYTHONNOUSERSITE="},
		"terminal":     {profile: "PYTHONPATH=/mine", terminal: true, list: venv, want: "PYTHONPATH=/mine:WORKER/src"},
		"setup": {profile: "PYTHONPATH=/old", setup: "PYTHONPATH=/module:/old", list: venv,
			want: "PYTHONPATH=WORKER/src:/module ZORILLA_SITE_PYTHONPATH=/module:/old"},
		"setup repeats a directory": {profile: "PYTHONPATH=/old", setup: "PYTHONPATH=/old:/old", list: venv, want: "PYTHONPATH=WORKER/src:/old"},
		"class path of the site":    {profile: "CLASSPATH=/old", want: "CLASSPATH=/old"},
		"class path of setup":       {profile: "CLASSPATH=/old", setup: "CLASSPATH=/module:/old", list: java, want: "CLASSPATH=.:/module"},
		"setup for R": {profile: "R_LIBS=/old", setup: "R_LIBS=/module:/old R_PROFILE_USER=/chosen", list: r,
			want: "R_LIBS=" + library + ":/module R_PROFILE_USER=/chosen R_ENVIRON_USER=.Renviron"},
	} {
		host := &Environment{beforeSetup: strings.Fields(c.profile), fromSetup: strings.Fields(c.setup), fromTerminal: c.terminal}
		host.env = mergeEnv(host.beforeSetup, host.fromSetup)
		env := searchEnv(t, host, dir, c.list, own...)
		for kv := range strings.FieldsSeq(c.want) {
			if variable, want, _ := strings.Cut(kv, "="); valueOf(env, variable) != want {
				t.Errorf("%s: got %s=%s, want %s", name, variable, valueOf(env, variable), want)
			}
		}
	}
}

// A directory of the profile's LD_LIBRARY_PATH is removed only if it could replace a library that was sent.
func TestShadowingLibraries(t *testing.T) {
	t.Chdir(t.TempDir())
	for name := range strings.FieldsSeq(`work/build/libmine.so work/libmpi.so.40 work/libgomp.so.1 mine/libmine.so setup/libmine.so
		wheel/libwheel.so.1 other/libwheel.so.2 other/libmpi.so.40 other/libgomp.so.1`) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	variable := func(names ...string) []string {
		for i, name := range names {
			names[i], _ = filepath.Abs(name)
		}
		return []string{searchpath.LibraryPath + "=" + strings.Join(names, ":")}
	}

	host := &Environment{beforeSetup: variable("mine", "wheel", "other"), fromSetup: variable("setup", "mine", "wheel", "other")}
	host.env = host.fromSetup
	got := withoutShadowingLibraries(host, host.env, "work", []layer{{libraries: []string{"libwheel.so.1"}}})
	if want := variable("setup", "other"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOwnJavaCodeHidesClassPathOfSite(t *testing.T) {
	for file, want := range map[string]string{"app.jar": "", "App.class": "", "data.txt": "/site"} {
		x := newExecutor(t, 1)
		x.Environment = &Environment{env: []string{"CLASSPATH=/site"}, ready: x.Environment.ready, stop: x.Environment.stop}
		work, err := x.supervisor.NewWorkDir(0, "worker")
		if err != nil {
			t.Fatal(err)
		}
		defer work.Remove()
		if err := os.WriteFile(filepath.Join(work.Path(), file), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		w := workerSettings{dir: work, program: new(wire.Program)}
		env := withoutSitePaths(w, &launch{enclosure: enclosure{x: x}}, slices.Clone(x.Environment.env))
		if got := valueOf(env, "CLASSPATH"); got != want {
			t.Errorf("with %s: got CLASSPATH=%s, want %q", file, got, want)
		}
	}
}
