package software

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
)

// optionsFor returns the options for a command line that is typed in dir. The map env has the terminal's variables.
func optionsFor(t *testing.T, dir, line string, env map[string]string) Options {
	t.Helper()
	c, err := command.Read(dir, strings.Fields(line))
	if err != nil {
		t.Fatal(err)
	}
	return Options{
		Command: append([]string{c.App}, c.Args...),
		Calls:   c.Calls(),
		Typed:   strings.Fields(line)[0],
		Dir:     dir,
		Cache:   filepath.Join(t.TempDir(), "cache"),
		Sites:   []Site{{Name: "far"}},
		Getenv:  func(name string) string { return env[name] },
	}
}

// prepareFirst finds the layers of a command, and prepares the first one for a platform.
func prepareFirst(t *testing.T, o Options, on string) (*Set, error) {
	t.Helper()
	list, err := Find(o)
	if err != nil {
		return nil, err
	}
	if len(list) == 0 {
		t.Fatalf("%q has no layers", o.Command)
	}
	return list[0].Prepare(t.Context(), on, nil, func(string) {})
}

// firstLayer returns the first layer of a command.
func firstLayer(t *testing.T, o Options) *Layer {
	t.Helper()
	list, err := Find(o)
	if err != nil || len(list) == 0 {
		t.Fatalf("%q: got %d layers, %v", o.Command, len(list), err)
	}
	return list[0]
}

// hasFile reports whether a set has a file whose path contains text.
func hasFile(set *Set, text string) bool {
	for _, f := range set.Files {
		if strings.Contains(f.Dst, text) {
			return true
		}
	}
	return false
}

// systemWithOldPackage serves the versions 1.0 and 2.0 of the package "low-level". It returns the variables of a
// terminal whose Python has version 1.0 without an environment, and the package "high" that depends on it.
func systemWithOldPackage(t *testing.T) map[string]string {
	t.Helper()
	needUV(t)
	skip.UnlessUnix(t, "the Python is a shell script")
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		t.Skip("needs python3")
	}

	served, host := startPrivateRegistry(t)
	t.Setenv("UV_DEFAULT_INDEX", "http://me:s3cret@"+host+"/simple")
	links := ""
	for _, version := range []string{"1.0", "2.0"} {
		wheel, sum := packVersion(t, served, "low_level", version, pydist.PureTag, map[string]string{"low.py": ""})
		links += fmt.Sprintf(`<a href="/%s#sha256=%s">%[1]s</a>`, wheel, sum)
	}
	writeFiles(t, served, map[string]string{"simple/low-level/index.html": links})

	system := t.TempDir()
	writeFiles(t, system, map[string]string{
		"bin/python3":          fmt.Sprintf("#!/bin/sh\nPYTHONPATH=%s/site-packages exec %s -S \"$@\"\n", system, python),
		"site-packages/low.py": "",
		"site-packages/low_level-1.0+ds.egg-info/top_level.txt": "low\n",
		"site-packages/wide.py":                                 "",
		"site-packages/wide-1.dist-info/METADATA":               "Requires-Dist: low-level; extra == 'all'\n",
		"site-packages/high.py":                                 "",
		"site-packages/high-3.dist-info/METADATA":               "Requires-Dist: Low_Level>=1\n",
		"site-packages/high-3.dist-info/RECORD":                 "high.py,,\n",
	})
	return map[string]string{"PATH": system + "/bin:/usr/bin:/bin"}
}

func TestListGetsInstalledVersions(t *testing.T) {
	env := systemWithOldPackage(t)
	python := filepath.Join(filepath.SplitList(env["PATH"])[0], "python3")
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"list/requirements.txt": "low-level\n",
		"list/x.py":             "#!" + python + "\nimport low\n",
		"inline/x.py":           "# /// script\n# dependencies = ['low-level']\n# ///\nimport low\n",
	})

	for _, c := range []struct{ dir, line, path string }{
		{"list", "python3 x.py", env["PATH"]},
		{"list", "./x.py", "/usr/bin:/bin"},
		{"inline", "python3 x.py", env["PATH"]},
	} {
		o := optionsFor(t, filepath.Join(dir, c.dir), c.line, map[string]string{"PATH": c.path})
		set, err := prepareFirst(t, o, LocalPlatform())
		if err != nil {
			t.Errorf("%+v: %v", c, err)
		} else if !hasFile(set, "low_level-1.0") || len(set.Warnings) > 0 {
			t.Errorf("%+v: got %+v, want version 1.0 without a warning", c, set)
		}
	}
}

func TestPythonThatIgnoresVersionFile(t *testing.T) {
	env := systemWithOldPackage(t)
	for code, isObeyed := range map[string]bool{"import low\n": false, "import low, absent\n": true} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"requirements.txt": "low-level\n", "x.py": code})
		before := firstLayer(t, optionsFor(t, dir, "python3 x.py", env)).Name

		writeFiles(t, dir, map[string]string{".python-version": "3.99\n"})
		if got := firstLayer(t, optionsFor(t, dir, "python3 x.py", env)).Name != before; got != isObeyed {
			t.Errorf("%q: .python-version changes the layer: got %t, want %t", code, got, isObeyed)
		}
	}
}

// The programs share one cache, so all but the first get a set that was prepared for another program.
func TestListWithOtherVersion(t *testing.T) {
	env := systemWithOldPackage(t)
	dir := t.TempDir()
	shared := filepath.Join(t.TempDir(), "cache")
	writeFiles(t, dir, map[string]string{
		"requirements.txt": "low-level==2.0\n",
		"unused.py":        "import json\n# later: import low\n",
		"documented.py":    "def f():\n    '''Use it so:\n\n    import low\n    '''\n",
		"after_text.py":    "QUOTES = \"'''\"\nTEXT = '''\n'''\nimport low\n'''Example:\nimport absent\n'''\n",
		"direct.py":        "#!/usr/bin/env python3\nimport low\n",
		"indirect.py":      "from high import f\n",
		"optional.py":      "import low\ntry:\n    import absent\nexcept ImportError:\n    pass\n",
		"fails.py":         "import low\nimport absent\n",
		"fails_too.py":     "import low, absent\n",
		"namespace.py":     "import low\nimport own.part.code\n",
		"own/part/code.py": "",
		"named.py":         "#!" + filepath.SplitList(env["PATH"])[0] + "/python3\nimport low\n",
		"extra.py":         "import wide\n",
		"other_path.sh":    "PYTHONPATH=vendor python3 direct.py\n",
		"installs.sh":      "pip install -r requirements.txt\npython3 direct.py\n",
	})

	for _, c := range []struct {
		line, choice string
		refused      bool
	}{
		{"python3 unused.py", "", false},
		{"python3 documented.py", "", false},
		{"python3 after_text.py", "", true},
		{"python3 direct.py", "", true},
		{"./direct.py", "", true},
		{"python3 indirect.py", "", true},
		{"python3 optional.py", "", true},
		{"python3 fails.py", "", false},
		{"python3 fails_too.py", "", false},
		{"python3 namespace.py", "", true},
		{"./named.py", "", true},
		{"python3 extra.py", "", false},
		{"sh other_path.sh", "", false},
		{"sh installs.sh", "", false},
		{"python3 direct.py", "requirements.txt", false},
	} {
		o := optionsFor(t, dir, c.line, env)
		o.Cache = shared
		o.Choice = c.choice
		if _, err := prepareFirst(t, o, LocalPlatform()); (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}

	o := optionsFor(t, dir, "python direct.py", map[string]string{"PATH": filepath.SplitList(env["PATH"])[0]})
	o.Cache = shared
	if _, err := prepareFirst(t, o, LocalPlatform()); err != nil {
		t.Errorf("a command is refused although this machine lacks its interpreter: %v", err)
	}

	o = optionsFor(t, dir, "python3 direct.py", env)
	o.Cache = shared
	list, err := Find(o)
	if err != nil {
		t.Fatal(err)
	}
	_, err = list[0].Plan(t.Context(), LocalPlatform())
	golden.Check(t, "plan", err)

	data, err := list[0].GobEncode()
	inSession := new(Layer)
	if err := errors.Join(err, inSession.GobDecode(data)); err != nil {
		t.Fatal(err)
	}
	_, err = inSession.Prepare(t.Context(), LocalPlatform(), nil, func(string) {})
	golden.Check(t, "session", err)
}

// Another name of a layer makes the results of a sweep outdated.
func TestNameIgnoresSystemPackages(t *testing.T) {
	env := systemWithOldPackage(t)
	env["HOME"] = t.TempDir()
	packages := filepath.Join(filepath.SplitList(env["PATH"])[0], "../site-packages")

	for i, c := range []struct{ file, text, choice string }{
		{"requirements.txt", "low-level\n", "requirements.txt"},
		{"environment.yml", "dependencies: [low-level]\n", ""},
		{"conda-linux-64.lock", "# platform: linux-64\n@EXPLICIT\nhttps://conda.example.org/lab/linux-64/low-1.0-0.conda\n", ""},
		{"Pipfile.lock", "{}", ""},
	} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{c.file: c.text, "x.py": "import low\n"})
		o := optionsFor(t, dir, "python3 x.py", env)
		o.Choice = c.choice

		before := firstLayer(t, o).Name
		writeFiles(t, packages, map[string]string{fmt.Sprintf("unrelated%d-1.0.dist-info/RECORD", i): ""})
		if firstLayer(t, o).Name != before {
			t.Errorf("%+v: installing an unrelated package changes the layer's name", c)
		}
	}
}

func TestSetOfOlderVersion(t *testing.T) {
	env := systemWithOldPackage(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"requirements.txt": "low-level\n", "x.py": ""})
	host, err := platform.Parse(LocalPlatform())
	if err != nil {
		t.Fatal(err)
	}

	for stored, isUsed := range map[string]bool{`{}`: true, `{"Warnings": ["other versions"]}`: false} {
		layer := firstLayer(t, optionsFor(t, dir, "python3 x.py", env))
		sum := sha256.Sum256(fmt.Appendf(nil, "%x %s []", layer.Name[:], host))
		writeFiles(t, layer.cache.Join(cache.Sets, hex.EncodeToString(sum[:16])), map[string]string{setFileName: stored})
		if got := layer.Ready(LocalPlatform()) != nil; got != isUsed {
			t.Errorf("the set %s: got used = %t, want %t", stored, got, isUsed)
		}
	}
}

func TestInactiveEnvironmentWithOtherVersion(t *testing.T) {
	env := systemWithOldPackage(t)
	for version, refused := range map[string]bool{"1.0.0": false, "2.0": true} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{
			"x.py":             "import low\n",
			".venv/pyvenv.cfg": "version = 3.12",
			".venv/lib/python3.12/site-packages/low_level-" + version + ".dist-info/RECORD": "",
		})
		if _, err := Find(optionsFor(t, dir, "python3 x.py", env)); (err != nil) != refused {
			t.Errorf("version %s: got %v, want refused = %t", version, err, refused)
		}
	}
}

func TestCondaFileWithOtherVersion(t *testing.T) {
	env := systemWithOldPackage(t)
	channel := newPrivateChannel(t)
	env["HOME"] = channel.useWith(realMicromamba(t))
	channel.publish("linux-64/python-3.12.0", map[string]string{"share/python": ""})
	channel.publish("linux-64/low-level-2.0", map[string]string{"share/low": ""}, "python")

	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"environment.yml": "dependencies: [low-level]\n", "uses.py": "import low\n", "other.py": "import json\n"})
	if _, err := prepareFirst(t, optionsFor(t, dir, "python3 other.py", env), "manylinux_2_28_x86_64"); err != nil {
		t.Errorf("a program that does not use the package is refused: %v", err)
	}
	_, err := prepareFirst(t, optionsFor(t, dir, "python3 uses.py", env), "manylinux_2_28_x86_64")
	golden.Check(t, "", err)
}

func TestPipEntryWithOtherVersion(t *testing.T) {
	env := systemWithOldPackage(t)
	channel := newPrivateChannel(t)
	env["HOME"] = channel.useWith(realMicromamba(t))
	channel.publish("linux-64/python-3.12.0", map[string]string{"share/python": ""})
	channel.publish("linux-64/pip-25.0", map[string]string{"share/pip": ""}, "python")

	for version, refused := range map[string]bool{"1.0": false, "2.0": true} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"environment.yml": "dependencies:\n- pip: [low-level==" + version + "]\n", "x.py": "import low\n"})
		_, err := firstLayer(t, optionsFor(t, dir, "python3 x.py", env)).Plan(t.Context(), LocalPlatform())
		if (err != nil) != refused {
			t.Errorf("version %s: got %v, want refused = %t", version, err, refused)
		}
	}
}

func TestCondaLockWithOtherVersionFromPyPI(t *testing.T) {
	env := systemWithOldPackage(t)
	if !strings.HasSuffix(LocalPlatform(), "x86_64") || runtime.GOOS != "linux" {
		t.Skip("needs Linux on x86_64")
	}
	server := httptest.NewServer(http.NotFoundHandler()) // a plan downloads no package
	t.Cleanup(server.Close)
	const lock = `version: 1
metadata: {platforms: [linux-64]}
package:
- {name: python, version: 3.12.0, manager: conda, platform: linux-64, url: "%[1]s/linux-64/python-3.12.0-0.conda", hash: {sha256: "%[2]s"}}
- {name: low-level, version: "%[3]s", manager: pip, platform: linux-64, url: "%[1]s/low_level-%[3]s-py3-none-any.whl", hash: {sha256: "%[2]s"}}
`

	for version, refused := range map[string]bool{"1.0": false, "2.0": true} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"conda-lock.yml": fmt.Sprintf(lock, server.URL, strings.Repeat("a", 64), version), "x.py": "import low\n"})
		_, err := firstLayer(t, optionsFor(t, dir, "python3 x.py", env)).Plan(t.Context(), LocalPlatform())
		if (err != nil) != refused {
			t.Errorf("version %s: got %v, want refused = %t", version, err, refused)
		}
	}
}

func TestChangedCompiledFile(t *testing.T) {
	needUV(t)
	here, err := platform.Parse(LocalPlatform())
	if err != nil || here.Family+" "+here.Machine != "manylinux x86_64" {
		t.Skip("needs Linux with glibc on x86_64")
	}
	served, host := startPrivateRegistry(t)
	t.Setenv("UV_DEFAULT_INDEX", "http://me:s3cret@"+host+"/simple")
	links := ""
	for _, machine := range []string{"x86_64", "aarch64"} {
		wheel, sum := packWheel(t, served, "fast", "py3-none-manylinux_2_17_"+machine, map[string]string{"fast/core.so": machine})
		links += fmt.Sprintf(`<a href="/%s#sha256=%s">%[1]s</a>`, wheel, sum)
	}
	uv, sum := packWheel(t, served, "uv", pydist.PureTag, map[string]string{"uv-1.0.data/scripts/uv": ""})
	writeFiles(t, served, map[string]string{
		"simple/fast/index.html": links,
		"simple/uv/index.html":   fmt.Sprintf(`<a href="/%s#sha256=%s">%[1]s</a>`, uv, sum),
	})

	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"uses.py": "import fast\n"})
	sh(t, dir, "uv venv -q; uv pip install -q --python .venv --no-cache fast; cd .venv/lib/*/site-packages; echo changed >fast/core.so")
	list, err := Find(optionsFor(t, dir, ".venv/bin/python uses.py", nil))
	if err != nil {
		t.Fatal(err)
	}
	checkPrepareError(t, list[0], "manylinux_2_28_aarch64", "fast/core.so")
}

func TestUnsentVariables(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	const reads = "import os\nsteps = os.environ.get('STEPS', 10)\n"
	for _, line := range []string{"pipenv run python x.py", ". other/bin/activate; python x.py"} {
		for name, c := range map[string]struct {
			before, code string
			flags        []string
			refused      bool
		}{
			"read":             {"", reads, nil, true},
			"given with --env": {"", reads, []string{"STEPS"}, false},
			"set by a script":  {"export STEPS=5; ", reads, nil, false},
			"only a comment":   {"", "# os.getenv('STEPS')\n", nil, false},
			"set by the code":  {"", "import os\nos.environ['STEPS'] = '5'\n" + reads, nil, false},
			"loaded by dotenv": {"", "import dotenv\n" + reads, nil, false},
		} {
			home := condaHome(t)
			writeFiles(t, home+"/p", map[string]string{
				"job.sh":             "#!/bin/sh\n" + c.before + line,
				"x.py":               c.code,
				"Pipfile":            "",
				"Pipfile.lock":       "{}",
				".env":               "STEPS=1000\n",
				"other/pyvenv.cfg":   "version = 3.12",
				"other/bin/activate": "export STEPS=1000\n",
			})
			o := condaOptions(t, home, "", "./job.sh")
			o.Variables = c.flags
			_, err := Find(o)
			if (err != nil) != c.refused {
				t.Errorf("%s, %s: got %v, want refused = %t", line, name, err, c.refused)
			}
			if c.refused {
				golden.Check(t, line, err)
			}
		}
	}
}

func TestDotEnvValueIsNotPrinted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"Pipfile": "", "Pipfile.lock": "{}", "x.py": "", ".env": "SIGNING_KEY=\"first line\nc2VjcmV0==\n\"\n"})

	var warnings string
	o := optionsFor(t, dir, "pipenv run python x.py", map[string]string{"HOME": t.TempDir()})
	o.Warn = func(text string) { warnings += text }
	firstLayer(t, o)
	if !strings.Contains(warnings, "SIGNING_KEY") || strings.Contains(warnings, "c2VjcmV0") {
		t.Errorf("got %q, want the variable's name and no part of its value", warnings)
	}
}

func TestUnsentSecretOfCondaEnvironment(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout and the programs of Unix")
	t.Parallel()
	home := condaHome(t)
	writeFiles(t, home, map[string]string{"p/x.py": "import os\nprint(os.getenv('API_TOKEN'))\n"})
	_, err := prepareFirst(t, condaOptions(t, home, "", "conda", "run", "-n", "lab", "python", "x.py"), LocalPlatform())
	golden.Check(t, "", err)
}

func TestSecondActivatedEnvironment(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout of Unix")
	t.Parallel()
	files := map[string]string{"old/pyvenv.cfg": "version = 3.12", "new/pyvenv.cfg": "version = 3.12"}
	for line, refused := range map[string]bool{
		"source old/bin/activate; ./sim; source new/bin/activate; ./sim":             true,
		"source old/bin/activate || source new/bin/activate; ./sim":                  false,
		"if [ -d old ]; then . old/bin/activate; else . new/bin/activate; fi; ./sim": false,
	} {
		if _, _, err := findInForm(t, "", files, "LINE", line); (err != nil) != refused {
			t.Errorf("%s: got %v, want refused = %t", line, err, refused)
		}
	}
}

// A site may have an environment that is outside the project.
func TestSecondEnvironmentOutsideProject(t *testing.T) {
	skip.UnlessUnix(t, "the environments have the layout of Unix")
	t.Parallel()
	dir := t.TempDir()
	outside := t.TempDir()
	writeFiles(t, outside, map[string]string{"pyvenv.cfg": "version = 3.12"})
	writeFiles(t, dir, map[string]string{
		"old/pyvenv.cfg": "version = 3.12",
		"job.sh":         ". old/bin/activate\npython x.py\n. " + outside + "/bin/activate\npython x.py\n",
	})
	if _, err := Find(optionsFor(t, dir, "sh job.sh", nil)); err != nil {
		t.Error(err)
	}
}

func TestOutdatedPipfileLock(t *testing.T) {
	needUV(t)
	skip.UnlessShell(t)
	bin := t.TempDir()
	writeFiles(t, bin, map[string]string{"pipenv": "#!/bin/sh\n[ $1 = requirements ]\n"})
	t.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))

	for install, refused := range map[string]bool{"install": true, "install --ignore-pipfile": false, "sync": false} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{"Pipfile": "", "Pipfile.lock": "{}", "job.sh": "pipenv " + install + "\npipenv run python x.py\n"})
		if _, err := prepareFirst(t, optionsFor(t, dir, "sh job.sh", nil), LocalPlatform()); (err != nil) != refused {
			t.Errorf("pipenv %s: got %v, want refused = %t", install, err, refused)
		}
	}
}

func TestProgramsWithDifferentBuildsOfLibrary(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("cc"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs a C compiler for Linux")
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"f.c": "int f(void) { return N; }", "m.c": "int f(void); int main(void) { return f(); }"})
	sh(t, dir, `for n in 1 2; do mkdir v$n; cc -shared -fPIC -DN=$n -o v$n/libf.so f.c; cc -o v$n/sim m.c -Lv$n -lf '-Wl,-rpath,$ORIGIN'; done
		cp -R v1 copy`)

	for line, refused := range map[string]bool{"v1/sim; v2/sim": true, "v1/sim; copy/sim": false} {
		c, err := command.Read(dir, []string{line})
		if err != nil {
			t.Fatal(err)
		}
		_, err = FindFallbacks(FallbackOptions{
			Calls:      c.Calls(),
			Runtime:    "command",
			Dir:        dir,
			Root:       dir,
			Cache:      filepath.Join(dir, "cache"),
			WorkerPath: func(file string) (string, bool) { return strings.CutPrefix(file, dir+"/") },
			Warn:       func(string) {},
		})
		if (err != nil) != refused {
			t.Errorf("%s: got %v, want refused = %t", line, err, refused)
		}
	}
}

func TestOtherVersionsOfR(t *testing.T) {
	channel := newPrivateChannel(t)
	home := channel.useWith(realMicromamba(t))
	for _, id := range []string{"r-base-4.3.3", "r-base-4.4.3", "r-low-2.0", "r-high-1.0"} {
		channel.publish("linux-64/"+id, map[string]string{"share/" + id: ""})
	}

	type files = map[string]string
	const lock = `{"R": {"Version": "4.3.3"}, "Packages": {"high": {"Version": "1.0"}, "low": {"Version": "2.0"}}}`
	for name, c := range map[string]struct {
		r, library, code string
		change           func(*Options)
		want             string // a file of the set; empty for a refusal
	}{
		"not loaded":         {"4.4.1", "renv/library/R-4.4/pc", "print(1)", nil, "r-base-4.4.3"},
		"loaded":             {"4.4.1", "renv/library/R-4.4/pc", "library(low)", nil, ""},
		"dependency":         {"4.4.1", "renv/library/R-4.4/pc", "high::f()", nil, ""},
		"accepted":           {"4.4.1", "renv/library/R-4.4/pc", "library(low)", func(o *Options) { o.Choice = "renv.lock" }, "r-low-2.0"},
		"not installed":      {"4.4.1", "renv/library/R-4.0/pc", "library(low)", nil, "r-base-4.3.3"},
		"renv is not active": {"4.4.1", "user", "library(low)", nil, ""},
		"script loads renv":  {"4.4.1", "user", "renv::load(); library(low)", nil, "r-low-2.0"},
		"conda lacks this R": {"4.5.0", "renv/library/R-4.5/pc", "print(1)", nil, ""},
		"other R accepted":   {"4.5.0", "renv/library/R-4.5/pc", "print(1)", func(o *Options) { o.With = []string{"r-base=4.4"} }, "r-base-4.4.3"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeFiles(t, dir, files{
				"renv.lock":                     lock,
				"x.R":                           c.code,
				"bin/Rscript":                   fmt.Sprintf("#!/bin/sh\necho Rscript version %s\necho %s/user\n", c.r, dir),
				c.library + "/high/DESCRIPTION": "Package: high\nVersion: 1.0\nRepository: CRAN\nImports: utils,\n  low (>= 1)\n",
				c.library + "/low/DESCRIPTION":  "Package: low\nVersion: 1.0\nRepository: CRAN\n",
				c.library + "/low/libs/low.so":  "",
			})
			if c.library != "user" {
				writeFiles(t, dir, files{".Rprofile": `source("renv/activate.R")`})
			}
			t.Setenv("PATH", dir+"/bin:"+os.Getenv("PATH"))

			o := optionsFor(t, dir, "Rscript x.R", map[string]string{"HOME": home})
			if c.change != nil {
				c.change(&o)
			}
			set, err := prepareFirst(t, o, "manylinux_2_28_x86_64")
			if c.want == "" {
				golden.Check(t, "", err)
			} else if err != nil || !hasFile(set, c.want) {
				t.Errorf("got %+v, %v; want %s", set, err, c.want)
			}
		})
	}
}

func TestUsersLibrariesOfR(t *testing.T) {
	skip.UnlessUnix(t, "R is a shell script")
	for code, decide := range map[string]bool{"library(low)": true, "renv::load(); library(low)": false} {
		dir := t.TempDir()
		writeFiles(t, dir, map[string]string{
			"renv.lock":   `{"R": {"Version": "4.4.1"}, "Packages": {"low": {"Version": "2.0"}}}`,
			"x.R":         code,
			"bin/Rscript": fmt.Sprintf("#!/bin/sh\necho Rscript version 4.4.1\necho %s/user\n", dir),
		})
		t.Setenv("PATH", dir+"/bin:"+os.Getenv("PATH"))
		o := optionsFor(t, dir, "Rscript x.R", map[string]string{"HOME": t.TempDir()})

		before := firstLayer(t, o).Name
		writeFiles(t, dir, map[string]string{"user/low/DESCRIPTION": "Package: low\nVersion: 1.0\nRepository: CRAN\n"})
		if changed := firstLayer(t, o).Name != before; changed != decide {
			t.Errorf("%s: the user's library changes the layer: got %t, want %t", code, changed, decide)
		}
	}
}

func TestCondaEnvironmentWithOtherVersions(t *testing.T) {
	channel := newPrivateChannel(t)
	// The records of an installed environment have no credentials.
	public := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.SetBasicAuth("user", channelSecret)
		r.URL.Path = "/t/" + channelSecret + r.URL.Path
		channel.ServeHTTP(w, r)
	}))
	t.Cleanup(public.Close)
	channel.url = public.URL + "/lab"
	channel.useWith(realMicromamba(t))
	channel.publish("linux-64/low-2.0", map[string]string{"share/low": ""})
	installed := channel.publish("osx-arm64/low-1.0", map[string]string{"share/low": ""})
	fields := recordOf(installed)
	fields["url"] = installed.URL
	fields["files"] = []string{"lib/python3.12/site-packages/lowlevel/__init__.py"}
	record, err := json.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}

	home := condaHome(t)
	writeFiles(t, home, map[string]string{"miniconda3/envs/lab/conda-meta/low-1.0-0.json": string(record), "p/uses.py": "import lowlevel\n"})
	for _, c := range []struct {
		script, with string
		refused      bool
	}{{"x.py", "", false}, {"uses.py", "", true}, {"uses.py", "low=2.0", false}} {
		o := condaOptions(t, home, "lab", "python", c.script)
		o.With = strings.Fields(c.with)
		_, err := prepareFirst(t, o, "manylinux_2_28_x86_64")
		if (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
		if c.refused {
			golden.Check(t, "", err)
		}
	}
}
