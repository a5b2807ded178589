package software

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// TestMain keeps uv out of the user's cache directory. It installs uv if it is missing and ZORILLA_TESTBED=install
// is set.
func TestMain(m *testing.M) {
	_, err := exec.LookPath("uv")
	if err == nil || os.Getenv("ZORILLA_TESTBED") != "install" {
		os.Exit(hermetic.WithOwnCache(m.Run))
	}
	dir, err := os.MkdirTemp("", "uv-")
	if err == nil {
		err = exec.Command("python3", "-m", "pip", "install", "--quiet", "--target", dir, "uv").Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "install uv:", err)
		os.Exit(1)
	}
	os.Setenv("PATH", filepath.Join(dir, "bin")+string(os.PathListSeparator)+os.Getenv("PATH"))
	status := m.Run()
	localfs.RemoveDir(dir)
	os.Exit(status)
}

// needUV skips the test if uv is not installed.
func needUV(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("uv"); err != nil {
		t.Skip("uv is not installed; run pip install uv")
	}
}

// needRegistry skips the test unless it may use the public package registries.
func needRegistry(t *testing.T) {
	t.Helper()
	if os.Getenv("ZORILLA_TESTBED") != "install" {
		t.Skip("set ZORILLA_TESTBED=install to run tests that use package registries")
	}
	needUV(t)
}

// A host installs packages as a pilot does, but without a sandbox.
type host struct {
	t     *testing.T
	store install.Store
	env   []string // environment of the host's user
}

func newHost(t *testing.T) *host {
	h := &host{t, install.Store{Dir: filepath.Join(t.TempDir(), "packages")}, os.Environ()}
	// Installed trees are read-only, so only root could remove them with the temporary directory.
	t.Cleanup(func() {
		if _, err := h.store.Clear(); err != nil {
			t.Error(err)
		}
	})
	return h
}

// install prepares the packages, installs them on the host, and returns the installation.
func (h *host) install(p *Layer) (*install.Place, error) {
	h.t.Helper()
	var lacks []string
	for {
		set, err := p.Prepare(h.t.Context(), LocalPlatform(), lacks, func(string) {})
		if err != nil {
			return nil, err
		}
		files := h.t.TempDir()
		for _, f := range set.Files {
			if out, err := exec.Command("cp", "-R", "-L", f.Src, h.at(files, f.Dst)).CombinedOutput(); err != nil {
				h.t.Fatalf("%v: %s", err, out)
			}
		}
		data, err := os.ReadFile(filepath.Join(files, install.RecipeName))
		if err != nil {
			return nil, err
		}
		recipe, err := install.ReadRecipe(data)
		if err != nil {
			return nil, err
		}
		name := p.Name
		place, err := h.store.Open(h.t.Context(), fmt.Sprintf("%x", name[:8]))
		if err != nil {
			return nil, err
		}
		if place.Ready() {
			h.t.Fatal("the packages are already installed")
		}
		err = place.Install(h.t.Context(), recipe, files, func(ctx context.Context, argv, env []string) error {
			cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
			cmd.Dir = files
			cmd.Env = install.Environ(h.env, env)
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		if err == nil {
			h.t.Cleanup(func() { place.Close() })
			return place, nil
		}
		place.Close()
		lacking, ok := errors.AsType[*install.LackingError](err)
		if !ok || len(lacks) > 0 {
			return nil, err
		}
		lacks = append(lacks, lacking.What)
	}
}

func (h *host) at(dir, name string) string {
	path := filepath.Join(dir, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		h.t.Fatal(err)
	}
	return path
}

// run runs a command as a worker would, in a copy of dir, and returns its output.
func (h *host) run(place *install.Place, dir string, argv ...string) string {
	h.t.Helper()
	worker := h.t.TempDir()
	if out, err := exec.Command("cp", "-R", dir+"/.", worker).CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	for from, to := range place.Links() {
		if err := os.Symlink(to, h.at(worker, from)); err != nil {
			h.t.Fatal(err)
		}
	}
	cmd := exec.Command("env", argv...)
	cmd.Dir = worker
	cmd.Env = append(install.Environ(h.env, place.Env()), "ZORILLA_SCRATCH="+worker)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		h.t.Fatalf("%v: %v: %s", argv, err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// find calls [Find] for a command in dir, and fails the test if it finds no packages.
func find(t *testing.T, dir, command string, change func(*Options)) *Layer {
	t.Helper()
	o := Options{Command: strings.Fields(command), Dir: dir, Cache: filepath.Join(t.TempDir(), "cache"), Getenv: func(string) string { return "" }}
	if change != nil {
		change(&o)
	}
	p, err := Find(o)
	if err != nil {
		t.Fatal(err)
	}
	if len(p) != 1 {
		t.Fatalf("Find found %d layers for %s, want 1", len(p), command)
	}
	return p[0]
}

// writeWheel writes a wheel with one module whose main function prints word. It returns the wheel's file name
// and SHA-256.
func writeWheel(t *testing.T, dir, module, word string) (name, sum string) {
	t.Helper()
	return packWheel(t, dir, module, pydist.PureTag, map[string]string{
		module + ".py": fmt.Sprintf("def main(): print(%q)\n", word),
		module + "-1.0.dist-info/entry_points.txt": fmt.Sprintf("[console_scripts]\n%s = %[1]s:main\n", module),
	})
}

// packWheel writes a wheel of version 1.0 of a package with the given files. It returns the wheel's file name and
// SHA-256.
func packWheel(t *testing.T, dir, pkg, tag string, files map[string]string) (name, sum string) {
	t.Helper()
	return packVersion(t, dir, pkg, "1.0", tag, files)
}

// packVersion is like [packWheel] for any version.
func packVersion(t *testing.T, dir, pkg, version, tag string, files map[string]string) (name, sum string) {
	t.Helper()
	info := pkg + "-" + version + ".dist-info"
	files[info+"/METADATA"] = "Metadata-Version: 2.1\nName: " + pkg + "\nVersion: " + version + "\n"
	files[info+"/WHEEL"] = "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: " + tag + "\n"
	var data bytes.Buffer
	archive := pydist.NewArchive(&data)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if err := archive.Add(file, false, strings.NewReader(files[file])); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.CloseWheel(info); err != nil {
		t.Fatal(err)
	}
	name = pkg + "-" + version + "-" + tag + ".whl"
	writeFiles(t, dir, map[string]string{name: data.String()})
	return name, localfs.Sum(data.Bytes())
}

// A wheel from a lock file is installed once, and works for every way of starting Python.
func TestLockFile(t *testing.T) {
	t.Parallel()
	needUV(t)
	dir := t.TempDir()
	wheel, sum := writeWheel(t, dir, "small", "a word")
	writeFiles(t, dir, map[string]string{"pylock.toml": lockOf("small", wheel, sum), "x.py": "import small; small.main()\n"})
	h := newHost(t)
	place, err := h.install(find(t, dir, "python3 x.py", nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"python3 x.py", "small", "uv run python x.py"} {
		if got := h.run(place, dir, strings.Fields(command)...); got != "a word" {
			t.Errorf("%s printed %q", command, got)
		}
	}
}

// lockOf returns a lock file that lists one wheel in the same directory.
func lockOf(name, wheel, sum string) string {
	return fmt.Sprintf("lock-version = '1.0'\ncreated-by = 'test'\n[[packages]]\nname = '%s'\nversion = '1.0'\n[[packages.wheels]]\npath = '%s'\nhashes = {sha256 = '%s'}\n", name, wheel, sum)
}

// An invalid lock file is reported before anything is sent.
func TestBadLockFiles(t *testing.T) {
	t.Parallel()
	needUV(t)
	dir := t.TempDir()
	wheel, sum := writeWheel(t, dir, "small", "a word")
	for name, c := range map[string]struct{ lock, want string }{
		"newer glibc":            {lockOf("small", "small-1.0-cp311-cp311-manylinux_2_99_x86_64.whl", sum), "small 1.0"},
		"syntax error":           {"lock-version = '1.0'\n[[packages\n", "pylock.toml: "},
		"wrong hash":             {lockOf("small", wheel, strings.Repeat("0", 64)), sum[:16]},
		"missing wheel":          {lockOf("small", "gone/"+wheel, sum), syscall.ENOENT.Error()},
		"no hash":                {lockOf("small", wheel, ""), "SHA-256"},
		"other operating system": {lockOf("small", "small-1.0-cp313-cp313-win_amd64.whl", sum), "small 1.0"},
		"source distribution":    {"lock-version = '1.0'\ncreated-by = 'test'\n[[packages]]\nname = 'small'\nversion = '1.0'\n[packages.sdist]\npath = 'small-1.0.tar.gz'\nhashes = {sha256 = '" + sum + "'}\n", "--build"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own := t.TempDir()
			writeFiles(t, own, map[string]string{"pylock.toml": c.lock})
			if data, err := os.ReadFile(filepath.Join(dir, wheel)); err == nil {
				writeFiles(t, own, map[string]string{wheel: string(data)})
			}
			_, err := find(t, own, "python3 x.py", nil).Prepare(t.Context(), LocalPlatform(), nil, func(string) {})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Prepare() = %v, want an error that contains %q", err, c.want)
			}
		})
	}
}

// If the project is itself a package, its modules and commands use the worker's own copy of the source.
func TestProject(t *testing.T) {
	t.Parallel()
	needUV(t)
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"pyproject.toml":      "[project]\nname = 'own'\nversion = '0.3'\nrequires-python = '>=3.8'\n[project.scripts]\nown = 'own:main'\n[build-system]\nrequires = ['uv_build']\nbuild-backend = 'uv_build'\n",
		"src/own/__init__.py": "import os\ndef main(): print(os.path.relpath(__file__, os.environ['ZORILLA_SCRATCH']))\n",
	})
	lock := exec.Command("uv", "lock", "--offline")
	if lock.Dir = dir; dir != "" {
		if out, err := lock.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	h := newHost(t)
	place, err := h.install(find(t, dir, "uv run own", nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, argv := range [][]string{{"uv", "run", "own"}, {"own"}, {"python3", "-c", "import own; own.main()"}} {
		if got := h.run(place, dir, argv...); got != "src/own/__init__.py" {
			t.Errorf("%v printed %q", argv, got)
		}
	}
}

// Packages are installed from the public registries for each common way of listing them.
func TestRegistry(t *testing.T) {
	t.Parallel()
	needRegistry(t)
	build := func(o *Options) { o.Build = true }
	for name, c := range map[string]struct {
		files   map[string]string
		command string
		change  func(*Options)
		want    string
	}{
		"requirements file":                   {map[string]string{"requirements.txt": "idna==3.10\n", "x.py": "import idna; print(idna.__version__)"}, "python3 x.py", nil, "3.10"},
		"source distribution":                 {map[string]string{"requirements.txt": "docopt==0.6.2\n", "x.py": "import docopt; print(docopt.__version__)"}, "python3 x.py", build, "0.6.2"},
		"source distribution without --build": {map[string]string{"requirements.txt": "docopt==0.6.2\n"}, "python3 x.py", nil, "--build"},
		"unknown version":                     {map[string]string{"requirements.txt": "idna==99\n"}, "python3 x.py", nil, "idna==99"},
		"inline script metadata":              {map[string]string{"x.py": "# /// script\n# dependencies = ['idna==3.10']\n# ///\nimport idna; print(idna.__version__)"}, "uv run x.py", nil, "3.10"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			writeFiles(t, dir, c.files)
			h := newHost(t)
			place, err := h.install(find(t, dir, c.command, c.change))
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				got = h.run(place, dir, strings.Fields(c.command)...)
			}
			if got != c.want && (err == nil || !strings.Contains(got, c.want)) {
				t.Errorf("%s: got %q, want %q", c.command, got, c.want)
			}
		})
	}
}

// An active conda environment works after its packages are installed elsewhere, and its activation scripts run.
func TestConda(t *testing.T) {
	t.Parallel()
	needRegistry(t)
	dir := t.TempDir()
	script, err := filepath.Abs("testdata/conda.py")
	if err != nil {
		t.Fatal(err)
	}
	made := exec.Command("uv", "run", "--no-project", "--with", "py-rattler", "python", script)
	made.Dir = dir
	if out, err := made.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	env := filepath.Join(dir, "env")
	p := find(t, dir, "mytool", func(o *Options) {
		o.Choice = source.Conda
		o.Getenv = func(name string) string { return map[string]string{"CONDA_PREFIX": env}[name] }
	})
	place, err := newHost(t).install(p)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := newHost(t).run(place, t.TempDir(), "mytool"), place.Tree()+"/env "+place.Tree()+"/env/share"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if _, err := p.Prepare(t.Context(), "manylinux_2_28_aarch64", nil, func(string) {}); err == nil || !strings.Contains(err.Error(), "aarch64") {
		t.Errorf("Prepare for another processor = %v, want an error that names the processor", err)
	}
}

// A host that lacks the required Python version gets a standalone Python from uv.
func TestStandalonePython(t *testing.T) {
	t.Parallel()
	needRegistry(t)
	if os.Getenv("UV_PYTHON_DOWNLOADS_JSON_URL") == "" {
		t.Skip("set UV_PYTHON_DOWNLOADS_JSON_URL to a reachable list of standalone Pythons to run this test")
	}
	dir := t.TempDir()
	wheel, sum := writeWheel(t, dir, "small", "a word")
	writeFiles(t, dir, map[string]string{".python-version": "3.12\n", "pylock.toml": lockOf("small", wheel, sum), "x.py": "import small, sys; small.main(); print(sys.version_info[:2])\n"})
	h := newHost(t)
	h.env = []string{"PATH=/usr/bin:/bin", "HOME=" + t.TempDir()}
	place, err := h.install(find(t, dir, "python3 x.py", nil))
	if err != nil {
		t.Fatal(err)
	}
	if got := h.run(place, dir, "python3", "x.py"); got != "a word\n(3, 12)" {
		t.Errorf("x.py printed %q", got)
	}
}
