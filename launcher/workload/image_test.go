package workload_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

// imageProject returns a project with a file image.tar, and with packages that a job without an image would get.
func imageProject(t *testing.T) string {
	t.Helper()
	if filepath.Separator != '/' {
		t.Skip("the tests compare Unix paths")
	}
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	return imagetest.WriteDir(t, []imagetest.Member{
		imagetest.File("image.tar", ""),
		imagetest.File("requirements.txt", "six\n"),
		imagetest.File("sim.py", "#!/opt/env/bin/python3\n"),
		imagetest.File("app.jar", "PK\x03\x04"),
	})
}

// A link in the directory of an image causes no warning.
func TestImageDirectoryIsNotInspected(t *testing.T) {
	dir := imageProject(t)
	layout := filepath.Join(dir, "layout")
	if err := errors.Join(os.Mkdir(layout, 0o700), os.Symlink("/usr", filepath.Join(layout, "link"))); err != nil {
		t.Fatal(err)
	}

	job := resolve(t, workload.Spec{Dir: dir, Image: "./layout", Command: []string{"python3", "sim.py"}}, workload.Target{})
	if err := job.Project.Scan(); err != nil {
		t.Fatal(err)
	}
	if text, warns := job.Project.Contents.Omitted(); warns {
		t.Errorf("got the warning %q", text)
	}
}

func TestCommandInImage(t *testing.T) {
	dir := imageProject(t)
	data := imagetest.WriteFile(t, "data", nil)
	for _, c := range []struct {
		command, binds []string
		want           []string // nil means the command itself
		warnings       int
		implied        int
	}{
		{want: []string{wire.EntryPoint}},
		{command: []string{"-v", "x"}, want: []string{wire.EntryPoint, "-v", "x"}},
		{command: []string{"only-in-the-image"}},
		{command: []string{"/opt/tool/run", "/etc/passwd"}},
		{command: []string{"/usr/bin/python3", "sim.py"}},
		{command: []string{"java", "-jar", "app.jar"}},
		{command: []string{"./app.jar"}, want: []string{"java", "-jar", "./app.jar"}, implied: 2},
		{command: []string{"./sim.py"}, want: []string{"/opt/env/bin/python3", "./sim.py"}, implied: 1},
		{command: []string{"/opt/tool/run | wc"}, want: []string{"sh", "-c", "/opt/tool/run | wc"}, implied: 2},
		{command: []string{"requirements.txt", "-v"}, want: []string{wire.EntryPoint, "requirements.txt", "-v"}},
		{command: []string{"./"}, want: []string{wire.EntryPoint, "./"}},
		{command: []string{"n=1"}, want: []string{wire.EntryPoint, "n=1"}},
		{command: []string{"cat", filepath.Join(dir, "sim.py")}, want: []string{"cat", wire.DirMark + "/sim.py"}},
		{command: []string{"cat", data}, warnings: 1},
		{command: []string{"tool", "--out=" + data + ".new"}, warnings: 1},
		{command: []string{"cat", data}, binds: []string{"/data:" + filepath.Dir(data)}},
	} {
		spec := workload.Spec{Dir: dir, Image: "image.tar", Command: c.command}
		spec.Binds = c.binds
		job := resolve(t, spec, workload.Target{SamePath: true, PackageSites: []software.Site{{Name: "here", Local: true, With: []string{"lua"}}}})
		if c.want == nil {
			c.want = c.command
		}
		if got := append([]string{job.App}, job.Args...); !slices.Equal(got, c.want) || job.Runtime != "command" {
			t.Errorf("%q became %q with the runtime %q, want %q", c.command, got, job.Runtime, c.want)
		}
		if job.Implied != c.implied {
			t.Errorf("%q has %d implied words, want %d", c.command, job.Implied, c.implied)
		}
		if len(job.Packages) != 1 || job.Packages.Image() == nil {
			t.Errorf("%q has the layers %v, want only the image", c.command, job.Packages.Wire())
		}
		if len(job.Warnings) != c.warnings {
			t.Errorf("%q has the warnings %q, want %d", c.command, job.Warnings, c.warnings)
		}
		for _, in := range job.Project.Inputs() {
			if in.Dst != "." {
				t.Errorf("%q sends %s", c.command, in.Src)
			}
		}
	}
}

func TestRerunWithChangedImage(t *testing.T) {
	dir := imageProject(t)
	state := t.TempDir()
	job := resolve(t, workload.Spec{Dir: dir, Image: "image.tar", Array: []string{"1-2"}, Command: []string{"true"}}, workload.Target{})
	if err := job.SaveRequest(state, "run", t.TempDir()); err != nil {
		t.Fatal(err)
	}
	saved, err := workload.ReadSweep(record.RunInfo{Path: state})
	if err != nil {
		t.Fatal(err)
	}
	version := job.Packages.Image().Version()
	if resolveFull(t, saved.Spec, workload.Target{}).Packages.Image().Version() != version {
		t.Error("the same image has another version")
	}
	if err := os.WriteFile(filepath.Join(dir, "image.tar"), []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if resolveFull(t, saved.Spec, workload.Target{}).Packages.Image().Version() == version {
		t.Error("a changed image has the same version")
	}
	saved.Spec.Earlier.Same = true
	if _, err := workload.Resolve(saved.Spec, workload.Target{}); err == nil {
		t.Error("--same accepts a changed image")
	}
}

// The image of a request can become the image of pilots, so a script's image must not get there, even in a rerun.
func TestScriptImageIsNotTheUsers(t *testing.T) {
	dir := imageProject(t)
	image := "docker://example.org/tools@sha256:" + strings.Repeat("0", 64)
	script := "#!/bin/sh\n#SBATCH --container-image=" + image + " --partition=long --account=other\n"
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"./job.sh"}}}
	for range 2 {
		job := resolveFull(t, spec, workload.Target{})
		spec = job.Request.Spec
		if job.Packages.Image() == nil || spec.Image != "" || spec.ScriptImage != image || len(job.Script.Names) != 2 {
			t.Fatalf("got the layers %v, the images %q and %q, and the names %v", job.Packages.Wire(), spec.Image, spec.ScriptImage, job.Script.Names)
		}
	}

	if names := resolveFull(t, spec, workload.Target{Sandbox: true}).Script.Names; len(names) > 0 {
		t.Errorf("a sandboxed script chooses the settings %v of pilots", names)
	}
}

// As in Pyxis, the entry point of a script's own image runs only on request.
func TestEntrypointOfJobScript(t *testing.T) {
	dir := imageProject(t)
	for _, c := range []struct {
		directives, image string
		flag, want        []string
	}{
		{directives: "-n 1", image: "image.tar"},
		{directives: "--no-container-entrypoint", image: "image.tar", want: []string{""}},
		{directives: "--container-image=./image.tar", want: []string{""}},
		{directives: "--container-image=./image.tar --container-entrypoint"},
		{directives: "--container-image=./image.tar", flag: []string{"tini"}, want: []string{"tini"}},
	} {
		if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte("#!/bin/sh\n#SBATCH "+c.directives+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}

		spec := workload.Spec{Dir: dir, Image: c.image, Command: []string{"./job.sh"}}
		spec.Entrypoint = c.flag
		if got := resolve(t, spec, workload.Target{}).Entrypoint; !slices.Equal(got, c.want) {
			t.Errorf("%+v: got the entry point %q", c, got)
		}
	}
}
