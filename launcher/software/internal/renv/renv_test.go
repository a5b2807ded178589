package renv

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func writeFiles(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func noVariables(string) string { return "" }

func TestOpen(t *testing.T) {
	const library = "renv/library/linux-debian/R-4.4/x86_64-pc-linux-gnu/"
	dir := writeFiles(t, map[string]string{
		LockName: `{"R": {"Version": "4.4.1"}, "Packages": {
			"limma": {"Version": "3.60.0", "Source": "Bioconductor"},
			"inner": {"Version": "1", "Source": "Repository", "Repository": "company"},
			"mine": {"Version": "0.1", "Source": "GitHub"},
			"zoo": {"Version": "1.8-11", "Source": "Repository"}}}`,
		library + "zoo/DESCRIPTION":                    "Package: zoo\nTitle: A\n  Version: 0\nVersion: 1.8-12\nRepository: CRAN\n",
		library + "next/DESCRIPTION":                   "Package: next\nVersion: 3\nRepository: https://me.r-universe.dev\n",
		library + "zoo/libs/zoo.so":                    "",
		library + "fork/DESCRIPTION":                   "Package: fork\nVersion: 2\nRepository: CRAN\nRemoteType: github\n",
		"renv/library/R-4.3/x86_64-pc/old/DESCRIPTION": "Package: old\nVersion: 1\n",
	})
	p, err := Open(dir, "4.4.3", noVariables, os.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	want := []Package{
		{Name: "fork", Version: "2", Unreleased: true, Dir: filepath.Join(dir, library, "fork")},
		{Name: "inner", Version: "1", Locked: "1", Unreleased: true},
		{Name: "limma", Version: "3.60.0", Locked: "3.60.0", Bioconductor: true},
		{Name: "mine", Version: "0.1", Locked: "0.1", Unreleased: true},
		{Name: "next", Version: "3", Unreleased: true, Dir: filepath.Join(dir, library, "next")},
		{Name: "zoo", Version: "1.8-12", Locked: "1.8-11", Dir: filepath.Join(dir, library, "zoo"), Compiled: true},
	}
	if diff := cmp.Diff(want, p.Packages); diff != "" || p.R != "4.4.1" {
		t.Errorf("R %s, packages (-want +got):\n%s", p.R, diff)
	}
}

func TestOpenProfile(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		LockName:                      `{"R": {"Version": "4.4.1"}}`,
		"renv/profile":                "old\n",
		"renv/profiles/old/renv.lock": `{"R": {"Version": "4.1.0"}}`,
	})
	p, err := Open(dir, "", noVariables, os.ReadFile)
	if err != nil || p.R != "4.1.0" {
		t.Errorf("got %+v, %v; want R 4.1.0", p, err)
	}
}

func TestOpenRenviron(t *testing.T) {
	for _, c := range []struct{ user, project, r, root string }{
		{"RENV_PROFILE=old", "", "4.1.0", "p/renv/profiles/old/renv/library"},
		{"RENV_PROFILE=old", "RENV_PROFILE = 'default'\r\n", "4.4.1", "p/renv/library"},
		{"RENV_PATHS_LIBRARY=~/lib", "# RENV_PROFILE=old", "4.4.1", "lib"},
		{"", "RENV_PATHS_LOCKFILE=${HOME}/${UNSET-locks}/", "4.2.0", "p/renv/library"},
	} {
		home := writeFiles(t, map[string]string{
			".Renviron":                     c.user,
			"p/.Renviron":                   c.project,
			"p/renv.lock":                   `{"R": {"Version": "4.4.1"}}`,
			"p/renv/profiles/old/renv.lock": `{"R": {"Version": "4.1.0"}}`,
			"locks/renv.lock":               `{"R": {"Version": "4.2.0"}}`,
		})
		p, err := Open(filepath.Join(home, "p"), "", func(name string) string { return map[string]string{"HOME": home}[name] }, os.ReadFile)
		if err != nil || p.R != c.r || p.LibraryRoot != filepath.Join(home, c.root) {
			t.Errorf("got %+v, %v; want %+v", p, err, c)
		}
	}
}

func TestSelectR(t *testing.T) {
	available := []Build{{Name: Base, Version: "4.3.3"}, {Name: Base, Version: "4.5.1"}, {Name: Base, Version: "4.6.0"}, {Name: "r-a", Version: "4.4.0"}}
	for locked, want := range map[string]string{"4.3.3": "4.3.3", "4.3.0": "4.3", "4.4.0": "4.5", "4.7.0": "", "": ""} {
		if got := SelectR(locked, available); got != want {
			t.Errorf("SelectR(%q) = %q, want %q", locked, got, want)
		}
	}
}

func TestSelectAndCompare(t *testing.T) {
	forR44 := []string{"r-base >=4.4,<4.5.0a0"}
	available := []Build{
		{"r-zoo", "1.8_12", forR44},
		{"r-zoo", "1.8_13", []string{"r-base >=4.5,<4.6.0a0"}},
		{"bioconductor-limma", "3.60.0", forR44},
		{"bioconductor-org.hs.eg.db", "3.19", []string{"bioconductor-data-packages >=20231203"}},
	}
	for name, c := range map[string]struct {
		pkg        Package
		spec       string // the exact spec; empty if none is requested
		copied     bool
		difference string // the version that workers get instead; "none" if they lack the package
	}{
		"conda's spelling":    {pkg: Package{Name: "zoo", Version: "1.8-12"}, spec: "r-zoo==1.8_12"},
		"Bioconductor":        {pkg: Package{Name: "limma", Version: "3.60.0", Bioconductor: true}, spec: "bioconductor-limma==3.60.0"},
		"only for another R":  {pkg: Package{Name: "zoo", Version: "1.8-13"}, spec: "r-zoo", difference: "1.8_12"},
		"installed":           {pkg: Package{Name: "zoo", Version: "1.8-13", Dir: "d"}, copied: true},
		"installed, compiled": {pkg: Package{Name: "zoo", Version: "1.8-13", Dir: "d", Compiled: true}, spec: "r-zoo", difference: "1.8_12"},
		"from git":            {pkg: Package{Name: "zoo", Version: "1.8-12", Unreleased: true}, spec: "r-zoo", difference: "1.8_12"},
		"from git, installed": {pkg: Package{Name: "zoo", Version: "1.8-12", Unreleased: true, Dir: "d"}, copied: true},
		"not in conda":        {pkg: Package{Name: "mine", Version: "1"}, difference: "none"},
		"downloads its data":  {pkg: Package{Name: "org.Hs.eg.db", Version: "3.19", Bioconductor: true, Dir: "d"}, copied: true},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Project{Packages: []Package{c.pkg}}
			var spec, difference string
			var solution []Build
			for _, spec = range p.Select("4.4.1", available).Exact {
				solution = []Build{available[0], available[2]}
			}
			copies, differences := p.Compare(solution)
			for _, d := range differences {
				difference = d.Conda
				if difference == "" {
					difference = "none"
				}
			}
			if spec != c.spec || (len(copies) == 1) != c.copied || difference != c.difference {
				t.Errorf("got spec %q, copies %v, difference %q; want %+v", spec, copies, difference, c)
			}
		})
	}
}

func TestLoaded(t *testing.T) {
	const code = `library(data.table); require("zoo") # library(commented)
x <- jsonlite::toJSON(stats::rnorm(1))
library(name, character.only = TRUE)`
	if diff := cmp.Diff([]string{"data.table", "jsonlite", "zoo"}, Loaded(code)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
