package enter_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// directoryFrom returns a new directory in which a shell script has run.
func directoryFrom(t *testing.T, script string) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return dir
}

// wantOutput runs a shell script inside s, and checks its standard output.
func wantOutput(t *testing.T, s enter.Spec, script, want string) {
	t.Helper()
	got, err := s.Output(t.Context(), "/", []string{"PATH=/usr/bin:/bin"}, "sh", "-c", script+"; true")
	if err != nil || string(got) != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestImageIsNotModified(t *testing.T) {
	needNamespaces(t)
	image := directoryFrom(t, "mkdir app; echo old >app/file")
	const script = "cat /app/file; echo new >/app/file; cat /app/file; echo temporary >/tmp/file; cat /tmp/file"
	spec := enter.Spec{Image: image, System: enter.SystemMounts()}
	wantOutput(t, spec, script, "old\nold\ntemporary\n")

	const mountOverlayfs = `cd "$0"; mount -t tmpfs none app; cd app; mkdir l u w; mount -t overlay -o lowerdir=l,upperdir=u,workdir=w,userxattr none l`
	if exec.CommandContext(t.Context(), "unshare", "-rm", "sh", "-ec", mountOverlayfs, image).Run() != nil {
		t.Skip("needs overlayfs in a user namespace")
	}
	spec.Overlayfs = true
	for range 2 {
		wantOutput(t, spec, script, "old\nnew\ntemporary\n")
	}
}

// need skips the test if this host cannot apply s.
func need(t *testing.T, s enter.Spec) {
	t.Helper()
	needNamespaces(t)
	basic := enter.Spec{Image: s.Image, Overlayfs: s.Overlayfs, Sandbox: s.Sandbox, System: enter.SystemMounts()}
	if _, err := basic.Locate(t.Context(), "/", nil, "/bin/sh"); err != nil {
		t.Skip(err)
	}
}

// forEachLayer runs a test for a container and for sandboxes, each with a writable layer and a report file.
func forEachLayer(t *testing.T, image string, test func(*testing.T, enter.Spec, *os.File)) {
	for _, level := range []wire.SandboxLevel{"", wire.SandboxNamespaces, wire.SandboxFull} {
		t.Run("sandbox="+string(level), func(t *testing.T) {
			report, err := os.Create(filepath.Join(t.TempDir(), "report"))
			if err != nil {
				t.Fatal(err)
			}
			defer report.Close()

			spec := enter.Spec{Image: image, Overlayfs: true, Sandbox: level, System: enter.SystemMounts(), Discarded: report.Name()}
			need(t, spec)
			test(t, spec, report)
		})
	}
}

func TestDiscardedFilesAreReported(t *testing.T) {
	image := directoryFrom(t, "mkdir app; echo old >app/old")
	forEachLayer(t, image, func(t *testing.T, spec enter.Spec, report *os.File) {
		spec.Dir = "/app"
		spec.Mounts = []mountns.Bind{{Path: "/work", Real: directoryFrom(t, ":")}}
		wantOutput(t, spec, "cat old; for f in new .cache /tmp/file /work/result; do echo text >$f; done", "old\n")
		if got, want := discarded.Take(report), []string{"/app/new"}; !slices.Equal(got, want) {
			t.Errorf("the report has %q, want %q", got, want)
		}

		if spec.Sandbox == "" && os.Getuid() == 0 {
			return // root has all capabilities in a container
		}
		wantOutput(t, spec, "for f in /proc/self/fd/* /proc/$PPID/fd/* /proc/$PPID/task/*/fd/*; do readlink $f; done | grep /report", "")
	})
}

func TestImageKeepsItsTemporaryFiles(t *testing.T) {
	image := directoryFrom(t, "mkdir tmp; echo old >tmp/old")
	forEachLayer(t, image, func(t *testing.T, spec enter.Spec, _ *os.File) {
		for range 2 {
			wantOutput(t, spec, "echo new >>/tmp/new; cat /tmp/old /tmp/new; stat -c %a /tmp", "old\nnew\n1777\n")
		}
	})
}

// While the mounts are made, a relative path would lead out of the new root. A link at /proc would move it.
func TestImageCannotMoveMountPoints(t *testing.T) {
	needNamespaces(t)
	host := directoryFrom(t, ":")
	plain := enter.Spec{Image: directoryFrom(t, ":"), Overlayfs: true, Sandbox: wire.SandboxNamespaces, System: enter.SystemMounts()}
	need(t, plain)

	relative := plain
	moved := plain
	relative.Mounts = []mountns.Bind{{Path: "relative", Real: host}}
	moved.Image = directoryFrom(t, "mkdir -p p/sub; ln -s /p/sub/.. proc")
	for _, spec := range []enter.Spec{relative, moved} {
		if _, err := spec.Locate(t.Context(), "/", nil, "/bin/sh"); err == nil {
			t.Errorf("a program could start in %+v", spec)
		}
	}
}

// The links of this image make /data/host lead to /mnt before the bind mount, and to the root directory afterwards.
func TestImageCannotRedirectMounts(t *testing.T) {
	needNamespaces(t)
	image := directoryFrom(t, "mkdir -p mnt other/a/b; ln -s /mnt/sub/../.. data; ln -s /other/a/b mnt/sub; ln -s /mnt other/host")
	host := directoryFrom(t, "mkdir sub keys; echo public >file; echo secret >keys/file")
	spec := enter.Spec{
		Image:     image,
		Overlayfs: true,
		System:    enter.SystemMounts(),
		Mounts:    []mountns.Bind{{Path: "/data/host", Real: host, ReadOnly: true}},
		Hidden:    []string{host + "/keys"},
	}
	if _, err := (enter.Spec{Image: image, Overlayfs: true, System: spec.System}).Locate(t.Context(), "/", nil, "/bin/sh"); err != nil {
		t.Skip(err)
	}
	wantOutput(t, spec, "echo changed >/mnt/file; cat /mnt/file /mnt/keys/file", "public\n")
}

func TestSandboxInheritsNoDescriptors(t *testing.T) {
	needNamespaces(t)
	spec := enter.Spec{Sandbox: wire.SandboxNamespaces, System: enter.SystemMounts()}
	if _, err := spec.Locate(t.Context(), "/", nil, "/bin/sh"); err != nil {
		t.Skip(err)
	}
	cmd := command(t, spec, "/bin/sh", "-c", "test ! -e /proc/self/fd/3")
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{os.Stderr}
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, output)
	}
}

// The helper follows the job's links to the working directory, and they can lead to its own descriptors.
func TestSandboxStartsInNoDirectoryOfHost(t *testing.T) {
	spec := enter.Spec{Image: directoryFrom(t, ":"), Overlayfs: true, Sandbox: wire.SandboxNamespaces, System: enter.SystemMounts()}
	need(t, spec)
	host := directoryFrom(t, ":")
	dirs := []string{"/proc/1/cwd", "/proc/1/root"}
	for fd := range 16 {
		dirs = append(dirs, "/proc/1/fd/"+strconv.Itoa(fd))
	}
	for _, spec.Dir = range dirs {
		const script = `for i in 1 2 3 4 5 6 7 8; do test -e "./$up$0" && echo reached; up=../$up; done`
		if output, _ := spec.Output(t.Context(), "/", nil, "/bin/sh", "-c", script+"; true", host); len(output) > 0 {
			t.Errorf("%s leads to the host's files", spec.Dir)
		}
	}
}

// Process 1 has threads with capabilities and without filters, and descriptors of the host.
func TestSandboxCannotInspectHelper(t *testing.T) {
	forEachLayer(t, directoryFrom(t, ":"), func(t *testing.T, spec enter.Spec, _ *os.File) {
		if spec.Sandbox == "" {
			return
		}
		wantOutput(t, spec, `
			echo $PPID
			for thread in /proc/1/task/*; do
				cd /proc/${thread##*/}
				for file in mem environ maps exe; do true <$file && echo $file; done
				readlink root cwd exe fd/0 fd/1 fd/3 ns/user
				tr -d '\0' <cmdline
			done`, "1\n")
	})
}

// While a program is being started, /proc/self/exe is the helper's binary. If that were the host's file, a program that
// ran from it could change it.
func TestSandboxCannotExecuteHelper(t *testing.T) {
	helper, err := filepath.EvalSymlinks("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	scripts := directoryFrom(t, `
		echo '#!/bin/sh' >sh
		echo '#!/proc/self/exe -test.list=none' >self
		echo '#!/proc/1/exe -test.list=none' >first
		chmod +x *
		ln -s /proc/self/exe link`)

	for _, level := range []wire.SandboxLevel{wire.SandboxNamespaces, wire.SandboxFull} {
		spec := enter.Spec{Sandbox: level, System: enter.SystemMounts(), Dir: "/"}
		spec.Mounts = []mountns.Bind{
			{Path: "/scripts", Real: scripts},
			{Path: "/tmp", Real: filepath.Dir(helper), ReadOnly: true}, // must not cause a Landlock rule for the binary
		}
		forEachStarter(t, string(level), spec, func(t *testing.T, start starter) {
			for _, name := range []string{"sh", "self", "first", "link"} {
				got := start("/scripts/"+name, "-test.list=none").wait()
				if allowed := name == "sh"; (got == ending{}) != allowed {
					t.Errorf("%s ended with %+v, want success %v", name, got, allowed)
				}
			}
		})
	}
}

// New files above a mount point that the host lacks can be found, even if the host lacks its top directory.
func TestCoveredFilesAreFound(t *testing.T) {
	needNamespaces(t)
	hidden := directoryFrom(t, "mkdir .work; echo old >.work/old") + "/.work"
	project := directoryFrom(t, "echo input >file")
	spec := enter.Spec{Covers: t.TempDir()}
	for _, path := range []string{"/NoUsers/me/p", "/NoUsers/me/data", "/NoVolumes/data", hidden + "/p"} {
		spec.Binds = append(spec.Binds, mountns.Bind{Path: path, Real: project})
	}

	script := "cd /NoUsers/me/p; cat file ../data/file /NoVolumes/data/file; mkdir ../.cache; touch kept ../.cache/x ../.done ../../x /NoFile"
	wantOutput(t, spec, script+"; cd "+hidden+"; cat old; cp old new", "input\ninput\ninput\nold\n")

	got := discarded.FindCovered(os.DirFS(spec.Covers))
	want := []string{"/NoFile", "/NoUsers/me/.done", "/NoUsers/x", hidden + "/new"}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got the files %q, want %q", got, want)
	}
}
