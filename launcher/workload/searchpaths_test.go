package workload_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/searchpath"
)

// newHome makes a home directory with a project, a conda environment, and code outside both.
func newHome(t *testing.T) string {
	t.Helper()
	skip.UnlessUnix(t, "the search paths have Unix separators")
	home, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(`project/a.py project/a.pl project/src/mine.py shared/other.py .Rprofile
		.local/lib/python3.11/site-packages/six.py conda/bin/python3 conda/bin/Rscript conda/conda-meta/history
		conda/conda-meta/python-3.11.9-0.json conda/conda-meta/r-base-4.4.1-0.json conda/lib/extra/x.py`) {
		path := filepath.Join(home, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("{}"), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("HOME", home)
	t.Setenv("XDG_CACHE_HOME", filepath.Join(home, ".cache"))
	unset := strings.Fields("VIRTUAL_ENV CONDA_PREFIX PYTHONUSERBASE PYTHONNOUSERSITE R_PROFILE_USER R_ENVIRON_USER")
	for _, name := range append(unset, searchpath.Variables()...) {
		t.Setenv(name, "")
	}
	return home
}

// Each directory in which an interpreter of this machine searches for code is sent or named.
func TestSearchPaths(t *testing.T) {
	const conda = "CONDA_PREFIX=~/conda PATH=~/conda/bin "
	for name, c := range map[string]struct {
		terminal, flag, input, command string
		want                           string // the workers' entries; @ is their directory, and ! marks a local one
		warned, remarked               string
	}{
		"in the project":      {terminal: "PYTHONPATH=~/project/src:src", want: "@/src src"},
		"outside":             {terminal: "PYTHONPATH=~/shared:~/project", want: "!~/shared @/", warned: "shared"},
		"missing":             {terminal: "PYTHONPATH=~/missing"},
		"input":               {terminal: "PYTHONPATH=~/shared", input: "../shared", want: "@/shared"},
		"flag":                {flag: "PYTHONPATH=/site:~/project/src", want: "/site @/src"},
		"pattern":             {terminal: "CLASSPATH=~/project/src/*", want: "@/src/*"},
		"own libraries":       {terminal: "LD_LIBRARY_PATH=~/project/src", want: "@/src"},
		"other libraries":     {terminal: conda + "PYTHONNOUSERSITE=1 LD_LIBRARY_PATH=~/shared", remarked: "shared"},
		"other language":      {terminal: "PERL5LIB=~/shared"},
		"Perl":                {terminal: "PERL5LIB=~/shared", command: "perl a.pl", warned: "PERL5LIB"},
		"per-user packages":   {terminal: conda, warned: ".local", remarked: ".Rprofile"},
		"part of environment": {terminal: conda + "PYTHONNOUSERSITE=1 PYTHONPATH=~/conda/lib/extra", remarked: ".Rprofile"},
	} {
		t.Run(name, func(t *testing.T) {
			home := newHome(t)
			fields := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "~", home)) }
			for _, kv := range fields(c.terminal) {
				variable, value, _ := strings.Cut(kv, "=")
				t.Setenv(variable, value)
			}
			spec := workload.Spec{Dir: filepath.Join(home, "project"), Command: []string{"python3", "a.py"}}
			spec.Env = fields(c.flag)
			if c.command != "" {
				spec.Command = fields(c.command)
			}
			if c.input != "" {
				spec.Inputs = []workload.Input{{Src: c.input}}
			}
			job := resolve(t, spec, workload.Target{Remote: true})

			var got []string
			for _, entry := range job.SearchPaths {
				if entry.Local {
					entry.Dir = "!" + entry.Dir
				}
				got = append(got, strings.ReplaceAll(entry.Dir, wire.DirMark, "@"))
			}
			if want := fields(c.want); !slices.Equal(got, want) {
				t.Errorf("workers get %q, want %q", got, want)
			}
			if text := strings.Join(job.Warnings, "\n"); !strings.Contains(text, c.warned) || (c.warned == "" && text != "") {
				t.Errorf("got the warnings %q, want one that names %q", text, c.warned)
			}
			if text := strings.Join(job.Remarks, "\n"); !strings.Contains(text, c.remarked) {
				t.Errorf("got the remarks %q, want one that names %q", text, c.remarked)
			}
		})
	}
}

// The launcher has no way to start the interpreters of an untrusted project.
func TestUntrustedInterpreters(t *testing.T) {
	home := newHome(t)
	for _, sandbox := range []bool{false, true} {
		spec := workload.Spec{Dir: filepath.Join(home, "project"), Command: []string{"python3", "a.py"}}
		spec.Sandbox = sandbox
		if job := resolve(t, spec, workload.Target{Remote: true}); (job.Interpreters == nil) != sandbox {
			t.Errorf("with sandbox %v, the job has the interpreters %+v", sandbox, job.Interpreters)
		}
	}
}
