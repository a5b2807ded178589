package workload_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestMissingInputs(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"app", "data.csv", "helper.py", "in/a b", "in/x", "App.java"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		text   string
		inputs []workload.Input
		want   string // the flags in the hint
	}{
		{"cat: data.csv: No such file or directory\ncat: data.csv: No such file or directory\n", nil, "--input data.csv"},
		{"File \"./app\", line 2\nModuleNotFoundError: No module named 'helper'\n", nil, "--input helper.py"},
		{"open ./in/x: no such file", nil, "--input " + usershell.Quote(filepath.FromSlash("in/x")+":in/x")},
		{"open in/x, data.csv", []workload.Input{{Src: "in"}, {Src: "data.csv"}}, ""},
		{"open in/x", []workload.Input{{Src: "."}}, ""},
		{"at App.main(App.java:3)", nil, ""},
		{". .. / /etc/passwd ../x nothing here", nil, ""},
	} {
		job := workload.Job{Dir: dir, App: "./app", Inputs: tt.inputs}
		if _, got, _ := strings.Cut(job.InputAdvice([]byte(tt.text)), "add "); got != tt.want {
			t.Errorf("InputAdvice(%q) suggests %q, want %q", tt.text, got, tt.want)
		}
	}
}

// A script that is the program is sent even from a system directory, although it runs as an argument of its interpreter.
func TestScriptInSystemDirectory(t *testing.T) {
	skip.UnlessUnix(t, "Windows has no system directories in common with the sites")
	system, err := os.MkdirTemp("/dev/shm", "") //nolint:usetesting // the only system directory that a user can write to
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { os.RemoveAll(system) })
	script := filepath.Join(system, "tool")
	if err := os.WriteFile(script, []byte("#!/usr/bin/env perl\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	job := resolve(t, workload.Spec{Dir: newProject(t), Command: []string{script}, Packages: "none"}, workload.Target{Remote: true})
	isSent := slices.ContainsFunc(job.Project.Inputs(), func(in staging.Input) bool { return in.Src == script })
	if !isSent || job.Args[0] == script {
		t.Errorf("%s runs as %s %q, and is sent: %v; want it to run from a copy", script, job.App, job.Args, isSent)
	}
}
