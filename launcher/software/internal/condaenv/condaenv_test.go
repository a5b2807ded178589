package condaenv

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

func writeFiles(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLocate(t *testing.T) {
	skip.UnlessShell(t)
	home := t.TempDir()
	writeFiles(t, home, map[string]string{
		"c/conda-meta/history":                     "",
		"c/bin/conda":                              "#!/bin/sh\necho noise; [ $3 != twice ] || echo " + home + "/micromamba/envs/twice",
		"c/envs/lab/conda-meta/history":            "",
		"c/envs/twice/conda-meta/history":          "",
		"micromamba/envs/twice/conda-meta/history": "",
		"far/known/conda-meta/history":             "",
		".conda/environments.txt":                  home + "/far/known\n",
	})
	env := map[string]string{"HOME": home, "CONDA_EXE": home + "/c/bin/conda", "CONDA_PREFIX": home + "/far/known"}
	for call, want := range map[command.Conda]string{
		{Name: "lab"}:                "c/envs/lab",
		{Name: "base"}:               "c",
		{Name: "known"}:              "far/known",
		{Name: "twice"}:              "micromamba/envs/twice",
		{Name: "twice", Root: "~/c"}: "c/envs/twice",
		{Prefix: "known"}:            "far/known",
		{}:                           "far/known",
		{Name: "missing"}:            "",
		{Prefix: "~/far"}:            "",
	} {
		call.Tool = "conda"
		o := &Finder{Query: source.NewQuery(source.Options{Getenv: func(name string) string { return env[name] }})}
		got := o.locate(call, home+"/far")
		if got = strings.TrimPrefix(got, home+"/"); got != want {
			t.Errorf("Locate(%+v) = %q, want %q", call, got, want)
		}
	}
}

// record returns a package from a text such as "numpy 2.1 python libblas", which ends with the dependencies.
func record(text string) (p Package) {
	words := strings.Fields(text)
	p.Name = words[0]
	p.Version = words[1]
	p.Depends = words[2:]
	p.Build = "0"
	return p
}

// fakeSolver returns a solver for a channel with the given packages, of which the later ones are newer.
func fakeSolver(channel ...string) Solver {
	return func(specs []string) (map[string]string, error) {
		versions := make(map[string]string)
		for queue := slices.Clone(specs); len(queue) > 0; queue = queue[1:] {
			name := strings.Fields(queue[0])[0]
			var best Package
			for _, text := range channel {
				p := record(text)
				conflicts := func(spec string) bool {
					words := append(strings.Fields(spec), "*")
					matches, _ := filepath.Match(strings.TrimPrefix(words[1], "=="), p.Version)
					return words[0] == name && !matches
				}
				if p.Name == name && !slices.ContainsFunc(specs, conflicts) {
					best = p
				}
			}
			if best.Name == "" {
				return nil, Unsolvable{errors.New(name)}
			}
			versions[name] = best.Version
			queue = append(queue, best.Depends...)
		}
		return versions, nil
	}
}

func TestPort(t *testing.T) {
	mac := &Env{history: "# update specs: ['numpy', \"appnope\", 'gone']\n# remove specs: ['gone']\n"}
	for _, text := range []string{"python 3.12.1 zlib", "zlib 1.2", "numpy 2.1 python blas libcxx", "blas 3.9", "libcxx 19", "appnope 1 python"} {
		mac.Packages = append(mac.Packages, record(text))
	}
	linux := []string{"python 3.12.4 zlib", "python 3.13.0 zlib", "zlib 1.2", "zlib 1.3", "numpy 2.1 python blas", "numpy 2.2 python blas", "blas 3.10", "lua 5"}
	differences := []Difference{{"python", "3.12.1", "3.12.4"}, {"blas", "3.9", "3.10"}, {"appnope", "1", ""}}
	for name, c := range map[string]struct {
		added   []string
		channel []string
		want    []Difference
		numpy   string // empty if Port must fail
	}{
		"closest versions":        {nil, linux, differences, "2.1"},
		"added package":           {[]string{"lua"}, linux, differences, "2.1"},
		"added version":           {[]string{"numpy ==2.2"}, linux, differences, "2.2"},
		"added package is absent": {[]string{"absent"}, linux, nil, ""},
		"empty channel":           {nil, nil, nil, ""},
	} {
		var last map[string]string
		got, err := mac.Port(c.added, false, func(specs []string) (map[string]string, error) {
			versions, err := fakeSolver(c.channel...)(specs)
			if err == nil {
				last = versions
			}
			return versions, err
		})
		if (err != nil) != (c.numpy == "") || (err == nil && (last["numpy"] != c.numpy || last["zlib"] != "1.2")) {
			t.Errorf("%s: got the versions %v and the error %v; want numpy %q", name, last, err, c.numpy)
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestVariantOf(t *testing.T) {
	for spec, want := range map[string]string{
		"libblas=*=*mkl":           " *mkl",
		"hdf5 1.14.* mpi_*":        " mpi_*",
		"hdf5[build='nompi*']":     " nompi*",
		"python=3.12.*":            "",
		"python=3.12.1=h1_cpython": "",
	} {
		if got := variantOf(spec); got != want {
			t.Errorf("variantOf(%q) = %q, want %q", spec, got, want)
		}
	}
}

func TestFits(t *testing.T) {
	for _, c := range []struct {
		subdir, depends string
		want            bool
	}{
		{"linux-64", "__glibc >=2.17,<3.0.a0", true},
		{"linux-64", "__glibc >=2.34,<3.0.a0", false},
		{"osx-arm64", "python", false},
		{"noarch", "__unix", true},
		{"noarch", "__osx >=11", false},
	} {
		var p Package
		p.Subdir = c.subdir
		p.Depends = []string{c.depends}
		if got := (&Env{Packages: []Package{p}}).Fits("linux-64", 28); got != c.want {
			t.Errorf("a package for %s that needs %s: Fits = %v", c.subdir, c.depends, got)
		}
	}
}

func TestChanges(t *testing.T) {
	prefix := t.TempDir()
	path := func(name, more string) string {
		return fmt.Sprintf(`{"_path": %q, "path_type": "hardlink", "size_in_bytes": 3, "sha256": "%x"%s}`, name, sha256.Sum256([]byte("old")), more)
	}
	const site = "lib/python3.12/site-packages/"
	writeFiles(t, prefix, map[string]string{
		"bin/same": "old", "bin/longer": "longer", "bin/relocated": "/this/prefix", site + "a.py": "new", "bin/added": "",
		site + "__pycache__/a.pyc": "", "pkgs/cached": "", ".condarc": "",
	})
	writeFiles(t, prefix, map[string]string{"conda-meta/a-1-0.json": fmt.Sprintf(
		`{"name": "a", "files": ["bin/same", "bin/longer", "bin/relocated", "bin/removed", %q], "paths_data": {"paths": [%s, %s, %s, %s]}}`,
		site+"a.py", path("bin/same", ""), path("bin/longer", ""), path("bin/relocated", `, "prefix_placeholder": "/p"`), path("site-packages/a.py", ""))})
	env, err := Read(prefix)
	if err != nil {
		t.Fatal(err)
	}
	changes, err := env.Changes(t.Context())
	var got []string
	for _, c := range changes {
		got = append(got, fmt.Sprint(c.Path, " ", c.Owner != nil, c.Removed))
	}
	want := []string{"bin/added false false", "bin/longer true false", "bin/removed true true", site + "a.py true false"}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("error %v; path, owned, removed (-want +got):\n%s", err, diff)
	}
}

func TestFingerprint(t *testing.T) {
	prefix := t.TempDir()
	fingerprint := func() string {
		var b strings.Builder
		if err := Fingerprint(&b, prefix); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	writeFiles(t, prefix, map[string]string{"conda-meta/a.json": "", "lib/a.py": "old"})
	before := fingerprint()
	writeFiles(t, prefix, map[string]string{"lib/__pycache__/a.pyc": "", "envs/other/bin/x": ""})
	if fingerprint() != before {
		t.Error("bytecode or another environment changed the fingerprint")
	}
	if err := os.Chtimes(prefix+"/lib/a.py", time.Time{}, time.Now().Add(time.Second)); err != nil {
		t.Fatal(err)
	}
	if fingerprint() == before {
		t.Error("an edit that retains a file's size did not change the fingerprint")
	}
}

func TestActivate(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	prefix := t.TempDir()
	writeFiles(t, prefix, map[string]string{
		VariablesDir + "/a.json": `{"A": "package", "B": "package", "C": "package"}`,
		"conda-meta/state":       `{"env_vars": {"B": "user", "C": "***unset***"}}`,
		ActivateDir + "/a.sh":    `echo noise; export D="$B $OLD" PATH="$PATH:/more"`,
	})
	got, err := Activate(prefix, map[string]string{"PATH": "/bin", "OLD": "old"})
	want := map[string]string{"A": "package", "B": "user", "D": "user old", "PATH": prefix + "/bin:/bin:/more", "CONDA_PREFIX": prefix}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("error %v (-want +got):\n%s", err, diff)
	}
}

func TestPythonPackagesIn(t *testing.T) {
	python := []string{"python >=3.12"}
	got := pythonPackagesIn([]conda.Package{
		{Name: "_openmp_mutex", Version: "4.5"},
		{Name: "tzdata", Version: "2026c"},
		{Name: "pytorch", Version: "2.4", Depends: python},
		{Name: "typing_extensions", Version: "4.1", Depends: python},
	})
	if want := map[string]string{"torch": "2.4", "typing-extensions": "4.1"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
