package staging_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

func shell(t testing.TB, dir, script string) {
	t.Helper()
	skip.UnlessShell(t)
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// changesIn returns the parsed lines of the changes file in a directory.
func changesIn(t *testing.T, dir string) (lines []string) {
	t.Helper()
	f, err := os.Open(filepath.Join(dir, staging.ChangesName))
	if os.IsNotExist(err) {
		return nil
	}
	defer f.Close()
	for c, err := range staging.ReadChanges(f) {
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, c.String())
	}
	return lines
}

// Workers and tasks list the same changes, and a task does not inherit the changes of the previous task.
func TestChanges(t *testing.T) {
	const inputs = `umask 022; mkdir -p d/e other/e; touch a d/b d/e/c other/b "$(printf 'odd\n\351')"; ln -s a link`
	src := t.TempDir()
	shell(t, src, inputs)
	wholeDir := []string{`removed "d"`, `removed "d/b"`, `removed "d/e"`, `removed "d/e/c"`}
	cases := []struct {
		program string
		want    []string
	}{
		{"rm a link odd*", []string{`removed "a"`, `removed "link"`, `removed "odd\n\xe9"`}},
		{"mv d moved", wholeDir},
		{"rm -r d; ln -s other d", wholeDir},
		{"rm a; mkdir a", []string{`removed "a"`}},
		{"rm -r d; mkdir -m 755 d; touch d/b", []string{`removed "d/e"`, `removed "d/e/c"`}},
		{"chmod 750 d; mkdir -m 500 new; chmod 200 a", []string{`mode 0200 "a"`, `mode 0750 "d"`, `mode 0500 "new"`}},
		{"chmod 755 a", []string{`mode 0755 "a"`}},
		{"touch new; rm new; echo x >a; rm link; touch link", nil},
	}

	forEachMethod(t, func(t *testing.T, method string) {
		tasks := newSpace(t, method, src, "")
		for _, tt := range cases {
			tasks.run(tt.program)
			to, _ := tasks.reset(staging.Selection{})
			if diff := cmp.Diff(tt.want, changesIn(t, to)); diff != "" {
				t.Errorf("task %q (-want +got):\n%s", tt.program, diff)
			}

			worker := newSpace(t, method, src, "")
			worker.run(tt.program)
			if diff := cmp.Diff(tt.want, changesIn(t, worker.finish(staging.Selection{}))); diff != "" {
				t.Errorf("worker %q (-want +got):\n%s", tt.program, diff)
			}
		}
	})
}

// An input that is moved to the results inside a renamed directory must not remain hard-linked to a file
// that the next task can change.
func TestLinkedInputsOfTasks(t *testing.T) {
	src := t.TempDir()
	shell(t, src, "mkdir d; echo old >a; ln a d/b")
	for _, method := range []string{byScan, byWatch} {
		s := newSpace(t, method, src, "")
		s.run("test a -ef d/b; mv d moved")
		to, _ := s.reset(staging.Selection{})
		s.run("test a -ef d/b; echo new >a")
		shell(t, to, "grep old moved/b; test a -ef moved/b")

		to, _ = s.reset(staging.Selection{})
		shell(t, to, "grep new d/b; test a -ef d/b")
	}
}

func TestTaskRemovesItsOwnInput(t *testing.T) {
	forEachMethod(t, func(t *testing.T, method string) {
		s := newSpace(t, method, t.TempDir(), "")
		own := t.TempDir()
		shell(t, own, "mkdir in; touch in/1")
		must(t, s.AddTaskInputs(t.Context(), own))
		s.run("rm in/1")
		to, _ := s.reset(staging.Selection{})
		if diff := cmp.Diff([]string{`removed "in/1"`}, changesIn(t, to)); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}

// Both Gathered.Fetch and Materialize preserve hard links.
func TestHardLinks(t *testing.T) {
	src := t.TempDir()
	shell(t, src, "mkdir d; echo x >a; ln a d/b; ln a z; cp a copy; touch empty; ln empty empty2")
	found, err := staging.Collect(t.Context(), openRoot(t, src))
	if err != nil {
		t.Fatal(err)
	}
	r := resultRequest(serving(t, found.Set), found.Set.Name())
	r.Room = 3*staging.BlockSize + 1024 // one block each for a, copy and d; hard links need none
	arrived := t.TempDir()
	materialized := t.TempDir()
	if _, err := new(staging.Gathered).Fetch(t.Context(), r, openRoot(t, arrived)); err != nil {
		t.Fatal(err)
	}
	store := openStore(t, 0)
	if err := store.Fetch(t.Context(), r.Request); err != nil {
		t.Fatal(err)
	}
	if err := staging.Materialize(t.Context(), r.Set, store, openRoot(t, materialized)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{arrived, materialized} {
		shell(t, dir, "test a -ef d/b; test a -ef z; test empty -ef empty2; test ! a -ef copy; cmp a copy")
		if diff := cmp.Diff(listing(t, src), listing(t, dir)); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

func FuzzReadChanges(f *testing.F) {
	f.Add("removed \"a/b\"\nmode 0555 \"a\"\n")
	f.Add(`removed "../a"`)
	f.Add(`mode 4755 "a"`)
	f.Fuzz(func(t *testing.T, text string) {
		for c, err := range staging.ReadChanges(strings.NewReader(text)) {
			if err == nil && (!wire.ValidPath(c.Path) || c.Mode&^(fs.ModePerm|fs.ModeSetuid|fs.ModeSetgid|fs.ModeSticky) != 0) {
				t.Errorf("parsing %q returned the invalid change %v", text, c)
			}
		}
	})
}

// A program can leave a link with the name of the changes file, in a directory where it cannot be removed.
func TestChangesFollowNoLink(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "file")
	write(t, outside, nil, 0o600)
	s := newSpace(t, byScan, t.TempDir(), "")
	s.run("ln -s " + outside + " " + staging.ChangesName + "; touch new; chmod 200 new; chmod 555 .")
	to, _ := s.reset(staging.Selection{})
	if data, err := os.ReadFile(outside); err != nil || len(data) > 0 {
		t.Errorf("the file outside the directory has the content %q (%v)", data, err)
	}
	if diff := cmp.Diff([]string{`mode 0200 "new"`}, changesIn(t, to)); diff != "" {
		t.Error(diff)
	}
}
