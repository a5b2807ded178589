package software

import (
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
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
	if got := strings.ReplaceAll(h.run(place, p.query.Root, p.query.Command...), place.Tree(), "TREE"); got != want {
		t.Errorf("%s printed %q, want %q", p.query.Command, got, want)
	}
}

func checkPrepareError(t *testing.T, p *Layer, on, want string) {
	t.Helper()
	if _, err := p.Prepare(t.Context(), on, nil, func(string) {}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Prepare() = %v, want an error that contains %q", err, want)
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
		if got := r.Header.Get("Authorization"); got != cache.Basic("me", "s3cret") && got != "Bearer s3cret" {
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
	index := "http://" + host + "/simple"
	login := "http://me:s3cret@" + host + "/simple"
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
			sh(t, p.query.Cache, "! grep -r s3cret .")
		})
	}
}

func TestPrivateNPMRegistry(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	served, host := startPrivateRegistry(t)
	writeFiles(t, served, map[string]string{"package/package.json": `{"name": "small", "version": "1.0.0"}`, "package/index.js": "module.exports = 'a word'"})
	sh(t, served, "tar czf small.tgz package")
	data, _ := os.ReadFile(filepath.Join(served, "small.tgz"))
	sum := sha512.Sum512(data)
	dir := t.TempDir()
	const manifest = `{"devDependencies": {"small": "1.0.0"}}`
	writeFiles(t, dir, map[string]string{"package.json": manifest, "package-lock.json": fmt.Sprintf(`{"lockfileVersion": 3, "packages": {"": %s,
		"node_modules/small": {"version": "1.0.0", "cpu": ["ppc64"], "resolved": "http://%s/small.tgz", "integrity": "sha512-%s"}}}`, manifest, host, base64.StdEncoding.EncodeToString(sum[:]))})
	writeFiles(t, dir, map[string]string{"node_modules/other/index.js": ""})

	const otherProcessor = "manylinux_2_28_ppc64"
	p := find(t, dir, "node x.js", nil)
	checkPrepareError(t, p, otherProcessor, "401 Unauthorized")
	writeFiles(t, dir, map[string]string{".npmrc": "//" + host + "/:_authToken=s3cret\n"})
	if _, err := p.Prepare(t.Context(), otherProcessor, nil, func(string) {}); err != nil {
		t.Error(err)
	}
}
