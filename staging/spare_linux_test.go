package staging_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

const spareProject = `umask 022; mkdir -p d/e empty; for f in a b stays d/c d/e/f; do echo "$f" >$f; done
	ln -s a link; echo h >h1; ln h1 h2; find . -exec touch -h -d @1000000000 {} +`

// describeTree lists the entries of a directory with their metadata and content.
func describeTree(t *testing.T, dir string) string {
	s := &testSpace{t: t, project: dir}
	return s.run(`find . -mindepth 1 -type d -printf '%p %M\n' -o ! -type d -printf '%p %M %n %l\n' | sort
		find . -type f | sort | xargs -r grep -H ''`)
}

func describeTimes(t *testing.T, dir string) string {
	s := &testSpace{t: t, project: dir}
	return s.run(`find . -mindepth 1 ! -type l -printf '%p %T@\n' | sort`)
}

// A spare gives the next program the same files as a new copy, whatever the earlier program and the user have done.
func TestSpare(t *testing.T) {
	if changes.MissesMappedWrites(t.TempDir()) {
		t.Skip("a workspace on tmpfs leaves no spare")
	}
	const keepTime = `; touch -d @1000000000 a`
	for name, c := range map[string]struct{ setup, program, user string }{
		"nothing":              {program: ":"},
		"new results":          {program: "echo r >r; echo r >d/e/r; mkdir -p new/dir; echo r >new/dir/r; echo o >../outside"},
		"changed inputs":       {program: "echo x >>a; chmod 755 b; rm d/c; ln -sf b link; echo x >>h1"},
		"hidden change":        {program: "echo x >a" + keepTime},
		"directories":          {program: "chmod 500 d/e; chmod 777 d; rmdir empty; echo x >empty"},
		"link for a directory": {program: "mv d moved; ln -s moved d"},
		"result is a link":     {program: "ln b r"},
		"omitted files":        {program: "mkdir d/__pycache__; echo x >d/__pycache__/m.pyc"},
		"changed before":       {setup: "echo x >a; echo x >added", program: ":"},
		"user edits":           {program: ":", user: "echo x >a" + keepTime + "; touch b; chmod 755 d/c; ln -sf b link; rm h2"},
		"user rearranges":      {program: ":", user: "rm -r a d/e; mkdir a; echo x >a/x; echo x >d/e; echo x >new; ln b b2"},
	} {
		for _, selected := range [][]string{nil, {"r"}} {
			t.Run(name, func(t *testing.T) {
				src := scratch(t)
				shell(t, src, spareProject)
				globs, err := glob.ParseList(selected)
				must(t, err)
				sel := staging.Selection{Globs: globs}

				plain := newSpace(t, byScan, src, c.setup)
				plain.run(c.program)
				wantMoved, err := plain.Finish(t.Context(), sel)
				must(t, err)

				first := newSpace(t, byScan, src, c.setup)
				staysBefore := stampOf(t, filepath.Join(first.project, "stays"))
				first.run(c.program)
				moved, spare, err := first.FinishWithSpare(t.Context(), sel, filepath.Join(scratch(t), "spare"))
				if err != nil || spare == nil || moved.Any != wantMoved.Any {
					t.Fatalf("FinishWithSpare = %+v, %v, %v; want %+v and a spare", moved, spare, err, wantMoved)
				}

				shell(t, src, c.user)
				got := copyOver(t, src, spare)
				if moved.Any {
					if diff := cmp.Diff(describeTree(t, plain.results), describeTree(t, first.results)); diff != "" {
						t.Errorf("results (-Finish +FinishWithSpare):\n%s", diff)
					}
				}
				for _, describe := range []func(*testing.T, string) string{describeTree, describeTimes} {
					if diff := cmp.Diff(describe(t, src), describe(t, got)); diff != "" {
						t.Errorf("the next program's files (-want +got):\n%s", diff)
					}
				}
				if stampOf(t, filepath.Join(got, "stays")) != staysBefore {
					t.Error("an unchanged file was written again")
				}
			})
		}
	}
}

// copyOver turns a spare into a copy of the directory src, and returns its path.
func copyOver(t *testing.T, src string, spare *staging.Spare) string {
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{HardLinks: true})
	must(t, err)
	inputs := &staging.Inputs{Store: openStore(t, 0), Set: set.Name()}
	must(t, inputs.Store.Fetch(t.Context(), request(serving(t, set), set.Name())))

	top := scratch(t)
	must(t, spare.MoveTo(top))
	project := filepath.Join(top, staging.ProjectDir)
	must(t, inputs.CopyOver(t.Context(), openRoot(t, project), spare))
	return project
}

func stampOf(t *testing.T, path string) changes.Stamp {
	info, err := os.Lstat(path)
	must(t, err)
	return changes.StampOf(info)
}

// The attributes that a program gives to a directory do not reach the next program.
func TestSpareHasNoAttributes(t *testing.T) {
	for _, dir := range []string{".", "d/e", "new"} {
		t.Run(dir, func(t *testing.T) {
			src := scratch(t)
			shell(t, src, spareProject)
			first := newSpace(t, byScan, src, "")
			first.run("mkdir new")
			err := unix.Setxattr(filepath.Join(first.project, dir), "user.test", []byte("x"), 0)
			if err != nil {
				t.Skip("the file system has no extended attributes:", err)
			}

			globs, err := glob.ParseList([]string{"r"})
			must(t, err)
			_, spare, err := first.FinishWithSpare(t.Context(), staging.Selection{Globs: globs}, filepath.Join(scratch(t), "spare"))
			must(t, err)
			if spare == nil {
				return
			}

			shell(t, src, "mkdir new")
			_, err = unix.Getxattr(filepath.Join(copyOver(t, src, spare), dir), "user.test", nil)
			if !errors.Is(err, unix.ENODATA) {
				t.Errorf("reading the attribute in the next copy: %v, want ENODATA", err)
			}
		})
	}
}

// On tmpfs, a write through a memory mapping can leave the stamp of a file unchanged.
func TestNoSpareOnTmpfs(t *testing.T) {
	if !changes.MissesMappedWrites("/dev/shm") {
		t.Skip("/dev/shm is not a tmpfs")
	}
	dir, err := os.MkdirTemp("/dev/shm", "spare") //nolint:usetesting // the test needs a tmpfs
	must(t, err)
	defer disk.Remove(dir)

	src := scratch(t)
	shell(t, src, spareProject)
	set, err := staging.Build(t.Context(), []staging.Input{{Src: src, Dst: "."}}, staging.BuildOptions{})
	must(t, err)
	inputs := &staging.Inputs{Store: openStore(t, 0), Set: set.Name()}
	must(t, inputs.Store.Fetch(t.Context(), request(serving(t, set), set.Name())))
	must(t, os.MkdirAll(filepath.Join(dir, "top", staging.ProjectDir), fs.ModePerm))
	w, err := staging.NewWorkspace(t.Context(), staging.WorkspaceConfig{Dir: filepath.Join(dir, "top"), Inputs: inputs, LeavesSpare: true})
	must(t, err)
	defer w.Close()

	_, spare, err := w.FinishWithSpare(t.Context(), staging.Selection{}, filepath.Join(dir, "spare"))
	if err != nil || spare != nil {
		t.Errorf("FinishWithSpare = %v, %v; want no spare", spare, err)
	}
}
