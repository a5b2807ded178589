package software

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

func TestFindPython(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	const makefile = "PY = python3\nall: sim\nsim: sim.f90\n\tgfortran -o sim sim.f90\nplot: sim\n\t$(PY) plot\n"
	for name, c := range map[string]struct {
		command string
		files   map[string]string
		path    string // the environment that is first on the PATH
		want    string
	}{
		"first on the PATH":           {"python3 x.py", nil, "a", "a"},
		"not active":                  {"python3 x.py", nil, "", "requirements.txt"},
		"named program":               {"b/bin/python3 x.py", nil, "a", "b"},
		"Python outside":              {"system/python3 x.py", nil, "a", "requirements.txt"},
		"conditional activation":      {"sh x.sh", map[string]string{"x.sh": "if true; then . b/bin/activate; fi; ./sim"}, "a", "b"},
		"activation with variables":   {"sh x.sh", map[string]string{"x.sh": "ENV=b\nsource $ENV/bin/activate"}, "", "b"},
		"script creates environment":  {"sh x.sh", map[string]string{"x.sh": "python3 -m venv b; . b/bin/activate"}, "", "requirements.txt"},
		"nested script":               {"sh x.sh", map[string]string{"x.sh": "sh y.sh", "y.sh": "python3 x"}, "a", "a"},
		"program of a package":        {"sh x.sh", map[string]string{"x.sh": "tool x"}, "a", "a"},
		"script without Python":       {"sh x.sh", map[string]string{"x.sh": "./sim"}, "a", "a"},
		"script of utilities":         {"sh x.sh", map[string]string{"x.sh": "hostname | tee out # python3 plots it"}, "a", ""},
		"unknown wrapper":             {"launch x", nil, "a", "a"},
		"system's Python in a script": {"sh x.sh", map[string]string{"x.sh": "system/python3 x; python3 y"}, "a", "a"},
		"environment on the PATH":     {"sh x.sh", map[string]string{"x.sh": "export PATH=$PWD/b/bin:$PATH; ./sim"}, "a", "b"},
		"make without Python":         {"make -j 2", map[string]string{"Makefile": makefile}, "", "requirements.txt"},
		"make with Python":            {"make plot", map[string]string{"Makefile": makefile}, "", "requirements.txt"},
		"uv without a project":        {"uv run x.py", nil, "a", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			writeFiles(t, root, c.files)
			for _, file := range strings.Fields("requirements.txt a/pyvenv.cfg a/bin/python3 a/bin/tool b/pyvenv.cfg b/bin/python3 system/python3 system/sh system/make system/uv") {
				writeFiles(t, root, map[string]string{file: ""})
			}
			path := filepath.Join(root, c.path, "bin") + string(os.PathListSeparator) + filepath.Join(root, "system")
			words := strings.Fields(c.command)
			list, err := Find(Options{
				Command: words,
				Dir:     root,
				Cache:   filepath.Join(root, "cache"),
				Getenv:  func(name string) string { return map[string]string{"PATH": path}[name] },
			})
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			if len(list) > 0 {
				got = list[0].From[strings.LastIndex(list[0].From, " ")+1:]
			}
			if got != c.want {
				t.Errorf("%s: got %q, want %q", c.command, got, c.want)
			}
		})
	}
}

// The name of a layer changes with the content of local packages, except for the modules that workers import from
// their copy of the project.
func TestLocalPackagesChangeName(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	dir := filepath.Join(top, "p")
	files := map[string]string{"p/requirements.txt": "-e in\n./copied\n-e ../out\nw-1-py3-none-any.whl", "p/.python-version": "3.12"}
	changesName := map[string]bool{"p/in/a.py": false, "p/in/setup.py": true, "p/copied/a.py": true, "out/a.py": true, "p/w-1-py3-none-any.whl": true}
	for file := range changesName {
		files[file] = "old"
	}
	writeFiles(t, top, files)
	for file, want := range changesName {
		before := find(t, dir, "python3", nil).Name
		writeFiles(t, top, map[string]string{file: "new"})
		if got := find(t, dir, "python3", nil).Name != before; got != want {
			t.Errorf("an edit of %s changes the name: %v, want %v", file, got, want)
		}
	}
}

// Workers get the packages of an environment as they are, whether those are packed again or come from a registry.
func TestPatchedEnvironment(t *testing.T) {
	needUV(t)
	served, host := startPrivateRegistry(t)
	t.Setenv("UV_DEFAULT_INDEX", "http://me:s3cret@"+host+"/simple")
	here, err := platform.Parse(LocalPlatform())
	if err != nil || here.Family != "manylinux" {
		t.Skip("needs Linux with glibc")
	}
	wheel, sum := packWheel(t, served, "fast", "py3-none-manylinux_2_17_"+here.Machine, map[string]string{"fast/__init__.py": "word = 'old'", "fast/gone.py": ""})
	writeFiles(t, served, map[string]string{"simple/fast/index.html": `<a href="/` + wheel + "#sha256=" + sum + `">` + wheel + "</a>"})
	dir := t.TempDir()
	writeWheel(t, dir, "zorilla_grid", "ours")
	packWheel(t, dir, "pure", pydist.PureTag, map[string]string{
		"pure.py":                       "word = 'old'",
		"pure-1.0.data/data/share/word": "data",
		"pure-1.0.data/scripts/script": `#!python
import importlib.util, os, sys, fast.added, pure, stray
print(fast.word, pure.word, importlib.util.find_spec('fast.gone'), open(sys.prefix + '/share/word').read(), sys.prefix, flush=True)
os.system('zorilla_grid; copied')`,
	})
	sh(t, dir, "uv venv -q; uv pip install -q --python .venv --no-cache -f . fast pure zorilla_grid-*.whl; rm *.whl")
	prefix := func(o *Options) { o.Prefix = filepath.Join(dir, ".venv") }
	before := find(t, dir, "script", prefix).Name
	sh(t, dir, `cd .venv/lib/*/site-packages; echo "word = 'new'" | tee pure.py >fast/__init__.py; rm fast/gone.py; touch fast/added.py stray.py`)
	layer := find(t, dir, "script", prefix)
	if layer.Name == before {
		t.Error("the patches did not change the name")
	}
	writeFiles(t, filepath.Join(dir, ".venv"), map[string]string{
		"nltk_data/words":  "added",
		"pip.conf":         "secret",
		"bin/postactivate": "secret",
		"bin/copied": "#!" + dir + `/.venv/bin/python
import os, sys
os.chdir(sys.prefix)
print(open('nltk_data/words').read(), os.path.exists('pip.conf'), os.path.exists('bin/postactivate'), sys.prefix, flush=True)
os.system('PYTHONPATH=/site:/ours ZORILLA_SITE_PYTHONPATH=/site python -c "import sys; print(sys.path[1], sys.path[-1])"')`,
	})
	sh(t, dir, "chmod +x .venv/bin/copied")
	before = layer.Name
	layer = find(t, dir, "script", prefix)
	if layer.Name == before {
		t.Error("the files outside site-packages did not change the name")
	}
	checkOutput(t, layer, "new new None data TREE/venv\nours\nadded False False TREE/venv\n/ours /site")
	checkPrepareError(t, layer, "manylinux_2_28_ppc64le", "fast 1.0")
}

// The local packages in the lock file of a tool count by their content.
func TestLocalPackagesOfToolLocks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		".python-version": "3.12",
		"Pipfile.lock":    `{"_meta": {}, "default": {"lib": {"path": "./lib"}}}`,
		"lib/a.py":        "old",
	})
	pipenv := func(o *Options) { o.Choice = "Pipfile.lock" }
	before := find(t, dir, "python3", pipenv).Name
	writeFiles(t, dir, map[string]string{"lib/a.py": "new"})
	if find(t, dir, "python3", pipenv).Name == before {
		t.Error("an edit of a local package did not change the name")
	}
}

// A shared library of a compiled module is reported, unless workers find it in the same directory tree.
func TestLibrariesOfExtensions(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cc"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs Linux and a C compiler")
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"x.py": "import near, far", "empty.c": ""})
	sh(t, dir, `cc -c empty.c; link="cc -shared -nostdlib empty.o -L. -Wl,--no-as-needed"; $link -o libown.so
		$link -o near.so -lown '-Wl,-rpath,$ORIGIN'; $link -o far.abi3.so -lown "-Wl,-rpath,$PWD"`)
	var warnings []string
	o := Options{Command: []string{"python3", "x.py"}, Dir: dir, Root: dir, Getenv: func(string) string { return "" }}
	o.Warn = func(text string) { warnings = append(warnings, text) }
	if _, err := Find(o); err != nil {
		t.Fatal(err)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "far.abi3.so") || !strings.Contains(warnings[0], "libown.so") {
		t.Errorf("got the warnings %q, want one about libown.so of far.abi3.so", warnings)
	}
}

// A tool exports its own lock file. The index's files are used only if the lock file has their hashes.
func TestExportedLock(t *testing.T) {
	needUV(t)
	served, host := startPrivateRegistry(t)
	wheel, sum := writeWheel(t, served, "small", "a word")
	writeFiles(t, served, map[string]string{"simple/small/index.html": `<a href="/` + wheel + "#sha256=" + sum + `">` + wheel + "</a>"})

	bin := t.TempDir()
	dir := t.TempDir()
	export := "echo -i http://me:s3cret@" + host + `/simple; echo small==1.0; echo 'other==1 ; os_name == "none"'`
	writeFiles(t, bin, map[string]string{"pipenv": "#!/bin/sh\n[ $1 = requirements ] || exit 1\n" + export})
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))

	writeFiles(t, dir, map[string]string{"Pipfile": "", "Pipfile.lock": `{"hashes": ["sha256:` + sum + `"]}`})
	layer := find(t, dir, "pipenv run small", nil)
	checkOutput(t, layer, "a word")
	sh(t, layer.query.Cache, "! grep -r s3cret .")

	writeFiles(t, dir, map[string]string{"Pipfile.lock": `{"hashes": ["sha256:` + localfs.Sum(nil) + `"]}`})
	checkPrepareError(t, find(t, dir, "pipenv run small", nil), LocalPlatform(), "small 1.0")
}
