package packages

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/workload/command"
)

// sh runs shell commands in dir, to set up a project as a user would.
func sh(t *testing.T, dir, lines string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", lines)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", lines, err, out)
	}
}

// checkOutput installs the packages on a new host, and checks the output of their command there.
func checkOutput(t *testing.T, p *Layer, want string) {
	t.Helper()
	h := newHost(t)
	h.env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "TMPDIR=" + t.TempDir()}
	place, err := h.install(p)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.ReplaceAll(h.run(place, p.opts.Root, p.opts.Command...), place.Tree(), "TREE"); got != want {
		t.Errorf("%s printed %q, want %q", p.opts.Command, got, want)
	}
}

func checkPrepareError(t *testing.T, p *Layer, on, want string) {
	t.Helper()
	if _, err := p.Prepare(t.Context(), on, nil, func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Prepare() = %v, want an error that contains %q", err, want)
	}
}

func TestReadUVRun(t *testing.T) {
	for line, want := range map[string]uvRun{
		"uv -q run --extra a --with=b[x,y]>=1,<2,c -p 3.13 x.py --group g": {Is: true, Program: "x.py", Python: "3.13", Resolve: []string{"-p", "3.13"}, Select: []string{"--extra=a"}, With: []string{"b[x,y]>=1,<2", "c"}},
		"uvx ruff@1.0 check":               {Is: true, Tool: true, Program: "ruff@1.0", With: []string{"ruff==1.0"}},
		"uv tool run --from a b":           {Is: true, Tool: true, Program: "b", With: []string{"a"}},
		"uv run --project a --frozen -U x": {Is: true, Program: "x", Dir: "a", Modes: []string{"--frozen"}, Resolve: []string{"-U"}},
		"uv tool list":                     {},
		"python3 run --with other":         {},
	} {
		if diff := cmp.Diff(want, readUVCall(command.Call{Words: strings.Fields(line), Dirs: []string{""}})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", line, diff)
		}
	}
}

func TestUVInAScript(t *testing.T) {
	const line = `echo uvx no; uv sync; srun uv run --with a x; uv run --extra "$X" --with b y`
	dir := t.TempDir()
	o := Options{Calls: command.Literal(dir, []string{"sh", "-c", line}, true).Calls(), Getenv: func(string) string { return "" }}

	got, err := o.readUV()
	if diff := cmp.Diff(uvRun{Is: true, Program: "x", With: []string{"a", "b"}, Dir: dir}, got); err != nil || diff != "" {
		t.Errorf("error %v (-want +got):\n%s", err, diff)
	}
}

func TestIncludedRequirementsChangeName(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{".python-version": "3.12", "requirements.txt": "-r more/a.txt\n", "more/a.txt": "-r ../requirements.txt\n-c b.txt\n", "more/b.txt": "x==1"})
	before := find(t, dir, "python3", nil).Name
	writeFiles(t, dir, map[string]string{"more/b.txt": "x==2"})
	if find(t, dir, "python3", nil).Name == before {
		t.Error("Name did not change after an included requirements file changed")
	}
}

// Workspace members are imported from the worker's own copy. A package from git is built at its locked
// commit.
func TestWorkspaceAndGit(t *testing.T) {
	t.Parallel()
	needUV(t)
	top := t.TempDir()
	sh(t, top, `export UV_OFFLINE=1
		commit() { echo "word = '$1'" > repo/far/src/far/__init__.py; git -C repo add -A; git -C repo -c user.name=a -c user.email=a@b commit -qm x; }
		git init -q repo; uv init --lib repo/far; commit locked
		uv init --vcs none all; uv init --vcs none --lib all/near
		uv add --directory all --no-sync near "far @ git+file://$PWD/repo#subdirectory=far"; commit later`)
	dir := filepath.Join(top, "all")
	writeFiles(t, dir, map[string]string{"x.py": "import far, near, os; print(far.word, os.path.relpath(near.__file__))"})
	checkPrepareError(t, find(t, dir, "uv run x.py", nil), LocalPlatform(), "--build")
	checkOutput(t, find(t, dir, "uv run x.py", func(o *Options) { o.Build = true }), "locked near/src/near/__init__.py")
	// Selecting only the workspace member needs no build.
	checkOutput(t, find(t, filepath.Join(dir, "near"), "python3 -c print(__import__('near').hello())", func(o *Options) { o.Root = dir }), "Hello from near!")
}

// startPrivateRegistry starts a package registry that requires the user me with the password s3cret. It serves the
// returned directory, which contains the package small.
func startPrivateRegistry(t *testing.T) (dir, host string) {
	dir = t.TempDir()
	wheel, _ := writeWheel(t, dir, "small", "a word")
	writeFiles(t, dir, map[string]string{"simple/small/index.html": fmt.Sprintf(`<a href="/%s">%[1]s</a>`, wheel)})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != basic("me", "s3cret") && got != "Bearer s3cret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		http.FileServer(http.Dir(dir)).ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return dir, server.Listener.Addr().String()
}

func TestPrivateRegistry(t *testing.T) {
	needUV(t)
	_, host := startPrivateRegistry(t)
	const project = "[project]\nname = 'p'\nversion = '1'\n"
	index, login := "http://"+host+"/simple", "http://me:s3cret@"+host+"/simple"
	for name, c := range map[string]struct {
		files   map[string]string
		env     string
		before  string
		command string
	}{
		"named index": {map[string]string{"pyproject.toml": project + "dependencies = ['small']\n[[tool.uv.index]]\nname = 'our-lab'\nurl = '" + index + "'\n"},
			"UV_INDEX_OUR_LAB_USERNAME=me UV_INDEX_OUR_LAB_PASSWORD=s3cret", "uv lock", "python3"},
		"login in requirements file": {map[string]string{"requirements.txt": "-i http://me:${TOKEN}@" + host + "/simple\nsmall"}, "TOKEN=s3cret", "", "python3"},
		"pip.conf":                   {map[string]string{"requirements.txt": "small", "../.config/pip/pip.conf": "[global]\nindex-url = " + login}, "", "", "python3"},
		"netrc and --with":           {map[string]string{"../.netrc": "machine 127.0.0.1 login me password s3cret\n"}, "UV_DEFAULT_INDEX=" + index, "", "uv run --with small small"},
		"--with in a project":        {map[string]string{"pyproject.toml": project}, "UV_DEFAULT_INDEX=" + login, "uv lock", "uv run --with small small"},
		"uvx and uv auth":            {nil, "UV_DEFAULT_INDEX=" + index, "uv auth login http://" + host + " -u me --password s3cret", "uvx small"},
	} {
		t.Run(name, func(t *testing.T) {
			home := t.TempDir()
			for _, kv := range strings.Fields("HOME=" + home + " XDG_CONFIG_HOME= XDG_DATA_HOME= PIP_INDEX_URL= " + c.env) {
				name, value, _ := strings.Cut(kv, "=")
				t.Setenv(name, value)
			}
			dir := filepath.Join(home, "p")
			writeFiles(t, dir, c.files)
			sh(t, home, "mkdir -p p; cd p; "+c.before)
			p := find(t, dir, c.command, nil)
			if strings.HasSuffix(c.command, " small") {
				checkOutput(t, p, "a word")
			} else if _, err := p.Prepare(t.Context(), LocalPlatform(), nil, func(string) {}); err != nil {
				t.Fatal(err)
			}
			sh(t, p.opts.Cache, "! grep -r s3cret .")
		})
	}
}

func TestPrivateNPMRegistry(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("npm is not installed")
	}
	served, host := startPrivateRegistry(t)
	writeFiles(t, served, map[string]string{"package/package.json": `{"name": "small", "version": "1.0.0"}`, "package/index.js": "module.exports = 'a word'"})
	sh(t, served, "tar czf small.tgz package")
	data, _ := os.ReadFile(filepath.Join(served, "small.tgz"))
	sum := sha512.Sum512(data)
	dir := t.TempDir()
	const manifest = `{"devDependencies": {"small": "1.0.0"}}`
	writeFiles(t, dir, map[string]string{"package.json": manifest, "package-lock.json": fmt.Sprintf(`{"lockfileVersion": 3, "packages": {"": %s,
		"node_modules/small": {"version": "1.0.0", "dev": true, "resolved": "http://%s/small.tgz", "integrity": "sha512-%s"}}}`, manifest, host, base64.StdEncoding.EncodeToString(sum[:]))})
	p := find(t, dir, "node -p require('small')", nil)
	checkPrepareError(t, p, LocalPlatform(), "401 Unauthorized")
	writeFiles(t, dir, map[string]string{".npmrc": "//" + host + "/:_authToken=s3cret\n"})
	checkOutput(t, p, "a word")
}

func TestNPMWorkspace(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("npm is not installed")
	}
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"package.json": `{"workspaces": ["libs/*"]}`, "libs/a/package.json": `{"name": "@our/a"}`, "libs/a/index.js": "module.exports = require('path').relative('.', __dirname)",
		"package-lock.json": `{"lockfileVersion": 3, "packages": {"": {"workspaces": ["libs/*"]}, "libs/a": {"name": "@our/a"}, "node_modules/@our/a": {"resolved": "libs/a", "link": true}}}`})
	checkOutput(t, find(t, dir, "node -p require('@our/a')", nil), "libs/a")
}

func TestLoginIsSentOnlyToItsHost(t *testing.T) {
	var l logins
	l.add("https://lab.test/a/simple", "a")
	l.add("https://lab.test/b/simple", "b")
	for address, want := range map[string]string{"https://lab.test/b/files/x": "b", "http://lab.test/a": "", "https://lab.test:8/a": "", "https://lab.test.evil.test/a": ""} {
		if u, _ := url.Parse(address); l.header(t.Context(), u) != want {
			t.Errorf("the Authorization header for %s is not %q", address, want)
		}
	}
}

// The test builds the archive as pixi-pack documents it: a channel directory, and pixi-pack.json with the
// platform.
func TestPixiPack(t *testing.T) {
	t.Parallel()
	needRegistry(t)
	dir := t.TempDir()
	script, err := os.ReadFile("testdata/conda.py")
	if err != nil {
		t.Fatal(err)
	}
	writeFiles(t, dir, map[string]string{"conda.py": string(script), "pixi-pack.json": `{"version": "1", "platform": "linux-64"}`})
	sh(t, dir, "uv run --no-project --with py-rattler conda.py; tar cf environment.tar channel pixi-pack.json; tar cf other.tar channel; rm -r channel env cache")
	p := find(t, dir, "mytool", func(o *Options) { o.Choice = "environment.tar" })
	checkOutput(t, p, "TREE/env TREE/env/share")
	checkPrepareError(t, p, "manylinux_2_28_aarch64", "pixi-pack --platform linux-aarch64")
	checkPrepareError(t, find(t, dir, "mytool", func(o *Options) { o.Choice = "other.tar" }), LocalPlatform(), "pixi-pack.json")
}
