package inventory_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
)

// parse returns the list for texts of the form "ECOSYSTEM NAME VERSION [BUILD|implicit]".
func parse(texts ...string) (list inventory.List) {
	for _, text := range texts {
		f := append(strings.Fields(text), "")
		p := inventory.Package{Ecosystem: inventory.Ecosystem(f[0]), Name: f[1], Version: f[2], Implicit: f[3] == "implicit"}
		if !p.Implicit {
			p.Build = f[3]
		}
		list = append(list, p)
	}
	return list
}

func TestRead(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		files map[string]string
		want  inventory.List
	}{
		{"nothing", map[string]string{"lib/libz.so": ""}, nil},
		{"conda with pip and R", map[string]string{
			"env/conda-meta/history":                                            "",
			"env/conda-meta/r-data.table-1.16-r44_0.json":                       "",
			"env/conda-meta/pytorch-2.5-cpu_1.json":                             "",
			"env/conda-meta/six-1.16-py_0.json":                                 "",
			"env/lib/python3.12/site-packages/torch-2.5.dist-info/INSTALLER":    "conda\n",
			"env/lib/python3.12/site-packages/six-1.17.dist-info/INSTALLER":     "pip\n",
			"env/lib/python3.12/site-packages/six-1.16-py3.12.egg-info/sources": "",
			"env/lib/R/library/data.table/DESCRIPTION":                          "Package: data.table\nVersion: 1.16\n",
		}, parse("conda pytorch 2.5 cpu_1", "conda r-data.table 1.16 r44_0", "conda six 1.16 py_0", "python six 1.17", "r data.table 1.16")},
		{"virtual environment", map[string]string{
			"pyvenv.cfg": "home = /usr/bin\nversion_info = 3.12.1.final.0\n",
			"lib/python3.12/site-packages/Zope.Interface-7.0+x.dist-info/METADATA": "",
			"lib/python3.12/site-packages/pip-24.0.dist-info/METADATA":             "",
			"lib/python3.12/site-packages/old.egg-info/PKG-INFO":                   "Metadata-Version: 1.0\nVersion: 0.3\n",
		}, parse("python old 0.3", "python pip 24.0 implicit", "python python 3.12.1", "python zope-interface 7.0+x")},
		{"npm", map[string]string{
			"node_modules/.package-lock.json":                    "{}",
			"node_modules/a/package.json":                        `{"version": "2.0.0"}`,
			"node_modules/b/package.json":                        `{"version": "1.0.0"}`,
			"node_modules/b/node_modules/a/package.json":         `{"version": "1.0.0"}`,
			"node_modules/@es/linux/package.json":                `{"version": "3.0.0", "os": ["linux"]}`,
			"packages/web/app/node_modules/c/package.json":       `{"version": "4.0.0"}`,
			"node_modules/.pnpm/d@5/node_modules/d/package.json": `{"version": "5.0.0"}`,
			"node_modules/broken/package.json":                   `{`,
		}, parse("npm @es/linux 3.0.0 implicit", "npm a 1.0.0", "npm a 2.0.0", "npm b 1.0.0", "npm c 4.0.0", "npm d 5.0.0")},
		{"R library", map[string]string{
			"base/DESCRIPTION":  "Package: base\nVersion: 4.4.1\nPriority: base\n",
			"rlang/DESCRIPTION": "Package: rlang\r\nDescription: see\r\n  Version: 0\r\nVersion: 1.1-4\r\n",
		}, parse("r base 4.4.1 implicit", "r rlang 1.1-4")},
		{"Julia depot", map[string]string{
			"depot/packages/JSON/93Ea8/Project.toml": "name = \"JSON\"\nversion = \"0.21.4\"\n",
		}, parse("julia JSON 0.21.4")},
		{"Java", map[string]string{"jre/release": "JAVA_VERSION=\"17.0.9\"\n"}, parse("java java 17.0.9")},
		{"control characters", map[string]string{"jre/release": "JAVA_VERSION=\"\x1b[2J\"\n"}, parse("java java ??2J")},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range c.files {
				path := filepath.Join(dir, name)
				if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			if diff := cmp.Diff(c.want, inventory.Read(dir)); diff != "" {
				t.Errorf("Read (-want +got):\n%s", diff)
			}
		})
	}
}

func TestCompare(t *testing.T) {
	t.Parallel()
	var same inventory.Circumstances
	for _, c := range []struct {
		name        string
		want, got   inventory.List
		known       inventory.Circumstances
		differences []string // "NAME CHANGE CAUSE"
	}{
		{"equal", parse("npm a 1", "npm a 2"), parse("npm a 1", "npm a 2"), same, nil},
		{"every change", parse("python a 1", "python b 1"), parse("python a 2", "python c 1"), same, []string{"a version", "b missing", "c extra"}},
		{"one of two versions", parse("npm a 1", "npm a 2"), parse("npm a 2"), same, []string{"a version"}},
		{"build", parse("conda a 1 h1"), parse("conda a 1 h2"), same, []string{"a build build"}},
		{"patch of Python", parse("python python 3.12.1"), parse("python python 3.12.9"), same, []string{"python version patch"}},
		{"another Python", parse("python python 3.12.1"), parse("python python 3.13.1"), same, []string{"python version"}},
		{"another R", parse("r base 4.3.1 implicit"), parse("r base 4.4.1 implicit"), same, []string{"base version"}},
		{"pip", parse("python a 1", "python pip 1 implicit"), parse("python a 1"), same, []string{"pip missing installer"}},
		{"library on the same platform", parse("conda libcxx 1 h"), parse("conda libgcc 1 h"), same, []string{"libcxx missing", "libgcc extra"}},
		{"library on another platform", parse("conda libcxx 1 h", "conda numpy 1 h"), parse("conda libgcc 1 h"), inventory.Circumstances{OtherPlatform: true},
			[]string{"libcxx missing platform", "libgcc extra platform", "numpy missing"}},
		{"added packages", parse("conda a 1 h"), parse("conda a 2 h", "conda b 1 h"), inventory.Circumstances{Extended: true}, []string{"a version", "b extra added"}},
		{"conda provides R", parse("r a 1"), parse("conda r-a 1 h", "r a 1"), same, []string{"r-a extra installer"}},
		{"pip in a conda environment", parse("conda a 1 h"), parse("conda a 1 h", "python b 1"), same, []string{"b extra"}},
	} {
		var got []string
		for _, d := range inventory.Compare(c.want, c.got, c.known) {
			got = append(got, strings.TrimSpace(fmt.Sprint(d.Name, " ", d.Change, " ", d.Expected)))
		}
		if diff := cmp.Diff(c.differences, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
}

func TestSend(t *testing.T) {
	t.Parallel()
	many := func(n, nameLength int) (list inventory.List) {
		for i := range n {
			list = append(list, inventory.Package{Ecosystem: inventory.NPM, Name: fmt.Sprintf("%0*d", nameLength, i)})
		}
		return list
	}
	for _, c := range []struct {
		name    string
		list    inventory.List
		change  func(*inventory.Report)
		invalid bool
	}{
		{name: "empty"},
		{name: "several parts", list: many(1001, 8)},
		{name: "too much text", list: many(5000, 128), invalid: true},
		{name: "escape sequence", list: parse("npm \x1b[2J 1"), invalid: true},
		{name: "wrong digest", list: parse("npm a 1"), change: func(r *inventory.Report) { r.List[0]++ }, invalid: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			pilot, launcher := net.Pipe()
			var sending sync.WaitGroup
			defer sending.Wait()
			defer launcher.Close()
			sending.Go(func() { inventory.Send(t.Context(), pilot, inventory.Report{}, c.list) })
			report, err := transport.ReadRequest[inventory.Report](t.Context(), launcher, wire.StreamInventory)
			if err != nil {
				t.Fatal(err)
			}
			if c.change != nil {
				c.change(report)
			}
			got, err := report.ReceiveList(t.Context(), launcher)
			if errors.Is(err, wire.ErrInvalid) != c.invalid || (!c.invalid && !cmp.Equal(got, c.list)) {
				t.Errorf("got %d packages and the error %v, want %d packages and invalid = %v", len(got), err, len(c.list), c.invalid)
			}
		})
	}
}

func TestReadWithin(t *testing.T) {
	tree := t.TempDir()
	outside := t.TempDir()
	if err := os.WriteFile(filepath.Join(outside, "private-1.0-0.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(outside, filepath.Join(tree, "conda-meta")); err != nil {
		t.Skip(err)
	}
	root, err := os.OpenRoot(tree)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	all := inventory.Read(tree)
	within := inventory.ReadWithin(root, ".")
	if len(all) != 1 || len(within) != 0 {
		t.Errorf("got %v, and %v within the tree; want one package and none", all, within)
	}
}

// FuzzRead gives each reader a file with any content, in a package with any name.
func FuzzRead(f *testing.F) {
	f.Add("a-1.0-0", []byte("version = 3.12.1\nVersion: 1\nPackage: a-1.0-0\nJAVA_VERSION=\"21\"\n"))
	f.Add("@scope", []byte(`{"version": "1.0.0", "os": ["linux"]}`))
	f.Fuzz(func(t *testing.T, name string, content []byte) {
		root, err := os.OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer root.Close()

		name = strings.ReplaceAll(name[:min(len(name), 200)], "/", "")
		for _, file := range []string{
			"conda/conda-meta/" + name + ".json",
			"conda/lib/python3/site-packages/" + name + ".dist-info/INSTALLER",
			"venv/pyvenv.cfg",
			"venv/lib/python3/site-packages/" + name + ".egg-info/PKG-INFO",
			"node_modules/" + name + "/package.json",
			"java/release",
			"julia/packages/" + name + "/slug/Project.toml",
			"r/" + name + "/DESCRIPTION",
		} {
			root.MkdirAll(filepath.Dir(file), 0o700) // the file system refuses some names
			root.WriteFile(file, content, 0o600)
		}
		if err := inventory.ReadWithin(root, ".").Validate(); err != nil {
			t.Error(err)
		}
	})
}
