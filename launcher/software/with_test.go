package software

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// A privateChannel is a conda channel on this machine that needs a token and a password.
type privateChannel struct {
	t   *testing.T
	url string // with the credentials

	mu      sync.Mutex
	records []conda.Package
	files   map[string][]byte // archives by file name
}

// channelSecret is both the token and the password of a [privateChannel].
const channelSecret = "s3cr3t"

func newPrivateChannel(t *testing.T) *privateChannel {
	c := &privateChannel{t: t, files: make(map[string][]byte)}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.url = fmt.Sprintf("http://user:%s@%s/t/%[1]s/lab", channelSecret, server.Listener.Addr())
	return c
}

func (c *privateChannel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	subdir := path.Base(path.Dir(r.URL.Path))
	name := path.Base(r.URL.Path)
	_, password, _ := r.BasicAuth()
	switch {
	case password != channelSecret || !strings.HasPrefix(r.URL.Path, "/t/"+channelSecret+"/lab/"):
		w.WriteHeader(http.StatusUnauthorized)
	case name == "repodata.json":
		index := make(map[string]any)
		for _, p := range c.records {
			if p.Subdir == subdir {
				index[p.FileName()] = recordOf(p)
			}
		}
		json.NewEncoder(w).Encode(map[string]any{"info": map[string]string{"subdir": subdir}, "packages": struct{}{}, "packages.conda": index})
	case c.files[name] != nil:
		w.Write(c.files[name])
	default:
		http.NotFound(w, r)
	}
}

// recordOf returns a package's entry in the index of its channel.
func recordOf(p conda.Package) map[string]any {
	return map[string]any{
		"name":         p.Name,
		"version":      p.Version,
		"build":        p.Build,
		"build_number": 0,
		"subdir":       p.Subdir,
		"depends":      append([]string{}, p.Depends...),
		"sha256":       p.SHA256,
		"md5":          p.MD5,
		"size":         p.Size,
	}
}

// publish adds a package with executable files to the channel. The id is "SUBDIR/NAME-VERSION".
func (c *privateChannel) publish(id string, files map[string]string, depends ...string) conda.Package {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, _ := conda.Package{URL: c.url + "/" + id + "-0.conda", Subdir: path.Dir(id), Depends: depends}.Complete()
	var paths []map[string]any
	for name, text := range files {
		paths = append(paths, map[string]any{"_path": name, "path_type": "hardlink", "size_in_bytes": len(text)})
	}
	index, err1 := json.Marshal(recordOf(p))
	list, err2 := json.Marshal(map[string]any{"paths_version": 1, "paths": paths})
	var archive bytes.Buffer
	z := zip.NewWriter(&archive)
	stem := path.Base(id) + "-0.tar.zst"
	err3 := addTarZst(z, "info-"+stem, map[string]string{"info/index.json": string(index), "info/paths.json": string(list)})
	if err := errors.Join(err1, err2, err3, addTarZst(z, "pkg-"+stem, files), z.Close()); err != nil {
		c.t.Fatal(err)
	}
	data := archive.Bytes()
	p.SHA256 = fmt.Sprintf("%x", sha256.Sum256(data))
	p.MD5 = fmt.Sprintf("%x", md5.Sum(data))
	p.Size = int64(len(data))
	c.files[p.FileName()] = data
	c.records = append(c.records, p)
	return p
}

// addTarZst adds a compressed tar archive of executable files to z.
func addTarZst(z *zip.Writer, name string, files map[string]string) error {
	entry, err := z.CreateHeader(&zip.FileHeader{Name: name})
	if err != nil {
		return err
	}
	compressed, err := zstd.NewWriter(entry)
	if err != nil {
		return err
	}
	w := tar.NewWriter(compressed)
	for name, text := range files {
		err = errors.Join(err, w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(text))}))
		io.WriteString(w, text)
	}
	return errors.Join(err, w.Close(), compressed.Close())
}

// useWith makes the channel the user's only one, and the program at path the user's tool. It returns the home
// directory.
func (c *privateChannel) useWith(path string) (home string) {
	home = c.t.TempDir()
	for _, name := range []string{"CONDA_PREFIX", "MAMBA_ROOT_PREFIX", "CONDARC", "XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"} {
		c.t.Setenv(name, "") // restores the variable after the test
		os.Unsetenv(name)
	}
	c.t.Setenv("HOME", home)
	c.t.Setenv("MAMBA_EXE", path)
	c.t.Setenv("CONDA_PKGS_DIRS", filepath.Join(home, "pkgs"))
	c.t.Setenv("CONDA_REPODATA_USE_SHARDS", "false")
	writeFiles(c.t, home, map[string]string{
		".condarc":          fmt.Sprintf("channels: [%s]\nlocal_repodata_ttl: 0\n", c.url),
		".pixi/config.toml": fmt.Sprintf("default-channels = [%q]\n", c.url),
	})
	return home
}

// realMicromamba returns the path of this machine's micromamba, or skips the test.
func realMicromamba(t *testing.T) string {
	path, err := exec.LookPath("micromamba")
	if err != nil || os.Getenv(testbed.Env) != "install" {
		t.Skip("needs micromamba and ZORILLA_TESTBED=install")
	}
	return path
}

// withLayer returns the layer for --with specs.
func withLayer(t *testing.T, cache string, gpus bool, specs ...string) *Layer {
	return find(t, t.TempDir(), "true", func(o *Options) {
		o.Cache = cache
		o.With = specs
		o.GPUs = gpus
	})
}

// archivesFor returns the sorted names of the archives that a host of the platform gets.
func archivesFor(t *testing.T, l *Layer, platform string) (names, unfit string) {
	t.Helper()
	set, err := l.Prepare(t.Context(), platform, nil, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, f := range set.Files {
		if name, ok := strings.CutSuffix(path.Base(f.Dst), "-0.conda"); ok {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " "), set.Unfit
}

// A host with conda settings of its own installs packages from a private channel.
func TestWithPrivateChannel(t *testing.T) {
	micromamba := realMicromamba(t)
	c := newPrivateChannel(t)
	c.publish("noarch/data-1", map[string]string{"bin/.data-post-link.sh": `echo linked >"$PREFIX/data"`})
	c.publish("noarch/hello-1", map[string]string{
		"bin/hello":                 "#!/bin/sh\necho $GREETING $(cat $CONDA_PREFIX/data)",
		"etc/conda/activate.d/a.sh": "export GREETING=activated",
	}, "data")
	c.useWith(micromamba)
	cache := filepath.Join(t.TempDir(), "cache")
	h := newHost(t)
	home := t.TempDir()
	h.env = append(h.env, "HOME="+home, "CONDA_PKGS_DIRS="+home, "XDG_CACHE_HOME="+home, "MAMBA_DRY_RUN=true")
	place, err := h.install(withLayer(t, cache, false, "hello"))
	if err != nil {
		t.Fatal(err)
	}
	if got := h.run(place, t.TempDir(), "hello"); got != "activated linked" {
		t.Errorf("got %q, want the effects of the activation and post-link scripts", got)
	}
	if left, _ := os.ReadDir(home); len(left) > 0 {
		t.Errorf("the installation wrote %v to the home directory", left)
	}
	if files, _ := exec.Command("grep", "-r", "-l", channelSecret, cache, h.store.Dir).Output(); len(files) > 0 {
		t.Errorf("the credentials are in %s", files)
	}
}

// A lockedConda is a source with conda packages that are installed in several steps.
type lockedConda [][]conda.Package

func (lockedConda) Label() string { return "lock" }

func (lockedConda) Programs() source.Programs { return source.AnyProgram }

func (lockedConda) Identify(io.Writer) error { return nil }

func (s lockedConda) Plan(p *source.Plan) error {
	w := conda.NewPreparer(p)
	w.Activate(install.Tree + "/env")
	for _, list := range s {
		if err := w.Install(list, install.Tree+"/env"); err != nil {
			return err
		}
	}
	return nil
}

func TestAddCondaFromLockFiles(t *testing.T) {
	micromamba := realMicromamba(t)
	c := newPrivateChannel(t)
	c.useWith(micromamba)
	publish := func(name string) conda.Package {
		return c.publish("noarch/"+name+"-1", map[string]string{"bin/" + name: "#!/bin/sh\necho " + name})
	}
	a := publish("a")
	b := publish("b")
	local := publish("local")
	broken := c.publish("noarch/broken-1", map[string]string{"bin/.broken-post-link.sh": "echo no network >&2; exit 3"})
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{local.FileName(): string(c.files[local.FileName()])})
	install := func(s lockedConda) (string, error) {
		o := Options{Cache: filepath.Join(t.TempDir(), "cache"), Getenv: os.Getenv}
		layer, err := newLayer(source.NewQuery(o), s)
		if err != nil {
			t.Fatal(err)
		}
		h := newHost(t)
		place, err := h.install(layer)
		if err != nil {
			return "", err
		}
		return h.run(place, dir, "sh", "-c", "echo $(a) $(b) $(env local)"), nil
	}
	got, err := install(lockedConda{{{URL: a.URL, MD5: a.MD5}, {URL: b.URL}}, {{Path: filepath.Join(dir, local.FileName())}}})
	if got != "a b local" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := install(lockedConda{{{URL: a.URL, MD5: b.MD5}}}); err == nil {
		t.Error("an archive with the wrong MD5 was installed")
	}
	if _, err := install(lockedConda{{broken}}); err == nil || !strings.Contains(err.Error(), "no network") {
		t.Errorf("got %v, want the output of the post-link script", err)
	}
}

// Each tool resolves packages for the hosts, not for this machine.
func TestEnvironmentsCondaTools(t *testing.T) {
	long.Require(t)
	tools := map[string]string{"micromamba": realMicromamba(t)}
	for _, name := range []string{"mamba", "conda", "pixi"} {
		path, err := exec.LookPath(name)
		if err != nil {
			path = filepath.Join(testbed.Conda(t, name, name), "bin", name)
		}
		tools[name] = path
	}
	for _, name := range slices.Sorted(maps.Keys(tools)) {
		t.Run(name, func(t *testing.T) { checkCondaTool(t, tools[name]) })
	}
}

func checkCondaTool(t *testing.T, tool string) {
	c := newPrivateChannel(t)
	home := c.useWith(tool)
	cache := filepath.Join(t.TempDir(), "cache")
	if _, err := InstallDir(cache); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, cache, map[string]string{"tools/micromamba-linux-64": "", "tools/micromamba-linux-aarch64": ""})
	publish := func(id string, depends ...string) { c.publish(id, map[string]string{"id": id}, depends...) }
	publish("noarch/lib-1")
	publish("linux-64/app-1", "lib", "__glibc >=2.17")
	publish("linux-64/app-2", "lib", "__glibc >=2.28")
	publish("linux-64/app-3", "lib", "__glibc >=2.28", "__cuda >=12")
	publish("linux-64/app-4", "lib", "__archspec 1.* x86_64_v3")
	publish("linux-64/app-5", "lib", "__linux >=5")
	publish("linux-aarch64/app-0", "lib", "__glibc >=2.28")
	publish("linux-64/modern-1", "__glibc >=2.34")
	const common = "manylinux_2_36_x86_64"
	check := func(platform string, gpus bool, specs, want string, wantUnfit bool) {
		t.Helper()
		got, unfit := archivesFor(t, withLayer(t, cache, gpus, strings.Fields(specs)...), platform)
		if got != want || (unfit != "") != wantUnfit {
			t.Errorf("--with %s for %s: got %s (%s), want %s", specs, platform, got, unfit, want)
		}
	}
	check(common, false, "app", "app-2 lib-1", false)
	check(common, true, "app", "app-3 lib-1", false)
	check("manylinux_2_17_x86_64", false, "app", "app-1 lib-1", false)
	check("manylinux_2_28_aarch64", false, "app", "app-0 lib-1", false)
	check("manylinux_2_28_x86_64", false, "modern", "modern-1", true)
	check(common, false, "modern", "modern-1", false)

	publish("noarch/lib-2")
	publish("noarch/extra-1", "lib")
	publish("noarch/demanding-1", "lib >=2")
	localfs.RemoveDir(filepath.Join(home, ".cache")) // pixi's index of the channel
	check(common, false, "app extra", "app-2 extra-1 lib-1", false)
	check(common, false, "app demanding", "app-2 demanding-1 lib-2", false)

	for spec, platform := range map[string]string{"missing": common, "modern": "manylinux_2_28_aarch64", "app": "musllinux_1_2_x86_64"} {
		_, err := withLayer(t, cache, false, spec).Plan(t.Context(), platform)
		t.Log(err)
		if err == nil || strings.Contains(err.Error(), channelSecret) {
			t.Errorf("--with %s for %s: got %v, want an error without credentials", spec, platform, err)
		}
	}
}
