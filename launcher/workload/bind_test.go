//go:build unix

package workload_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
	"github.com/zorilla-grid/zorilla/staging"
)

func bindSpec(t *testing.T) workload.Spec {
	dir := imagetest.WriteDir(t, []imagetest.Member{
		imagetest.File(".gitignore", "*.csv\n"),
		imagetest.File("data/in.csv", ""),
		imagetest.File("~/file", ""),
	})
	for link, target := range map[string]string{"alias": "data", "self": ".", "tilde": "~", "private": t.TempDir()} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}

	spec := workload.Spec{Dir: dir, Command: []string{"true"}, Packages: software.None}
	spec.Sandbox = true
	return spec
}

func TestBindOfProject(t *testing.T) {
	spec := bindSpec(t)
	for bind, want := range map[string]string{
		"data:/data":               "./data:/data",
		"./alias/:/data:ro":        "./data:/data:ro",
		".:/work":                  "./:/work",
		"data/in.csv:/in":          "./data/in.csv:/in",
		"new/out:~/out":            "./new/out:~/out",
		spec.Dir + "/data:/data":   "./data:/data",
		spec.Dir + "/new/out:/out": "./new/out:/out",
		spec.Dir + "/data:ro":      spec.Dir + "/data:ro",
		"/scratch:/data":           "/scratch:/data",

		// The project must not turn a bind into one of the host's paths.
		"tilde:/data":               "",
		"private:/data":             "",
		"private/new:/data":         "",
		spec.Dir + "/private:/data": "",
		spec.Dir + "/private":       "",
	} {
		spec.Binds = []string{bind}
		job, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{})
		switch {
		case err != nil && want != "":
			t.Errorf("%s: %v", bind, err)
		case err == nil && !slices.Equal(job.Binds, []string{want}):
			t.Errorf("%s became %q, want %q", bind, job.Binds, want)
		}
	}
}

func TestBindSendsIgnoredFiles(t *testing.T) {
	spec := bindSpec(t)
	spec.Binds = []string{"data:/data"}
	if err := os.WriteFile(filepath.Join(spec.Dir, "other.csv"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	job := resolve(t, spec, workload.Target{})
	if err := job.Project.Scan(); err != nil {
		t.Fatal(err)
	}
	part := job.Project.Inputs()[0].Part
	if part("data/in.csv") != staging.Whole || part("other.csv") == staging.Whole {
		t.Errorf("got the parts %v in the bind and %v outside it", part("data/in.csv"), part("other.csv"))
	}
}

// An untrusted project must not redirect --input or --out with a link, unless the user also names the target.
func TestLinkedInputAndOut(t *testing.T) {
	spec := bindSpec(t)
	target, err := os.Readlink(filepath.Join(spec.Dir, "private"))
	if err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		inputs  []workload.Input
		out     string
		refused bool
	}{
		{inputs: []workload.Input{{Src: "alias"}}, out: t.TempDir()},
		{inputs: []workload.Input{{Src: "private"}, {Src: target}}},
		{inputs: []workload.Input{{Src: "private"}}, refused: true},
		{inputs: []workload.Input{{Src: "private/."}}, refused: true},
		{out: "."},
		{out: "self", refused: true},
		{out: "private", refused: true},
		{out: "private/new", refused: true},
	} {
		spec.Inputs = tt.inputs
		spec.Out = tt.out
		_, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{})
		if (err != nil) != tt.refused {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}
