package staging_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// tree returns the entries below a directory, with the mode and content of each file and the target of
// each link.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := make(map[string]string)
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == dir {
			return err
		}
		rel, _ := filepath.Rel(dir, name)
		fi, err := d.Info()
		if err != nil {
			return err
		}
		switch {
		case d.IsDir():
			out[rel] = "directory"
		case fi.Mode()&fs.ModeSymlink != 0:
			out[rel], err = os.Readlink(name)
			out[rel] = "-> " + out[rel]
		default:
			b, rerr := os.ReadFile(name)
			out[rel] = fi.Mode().Perm().String() + " " + string(b[:min(len(b), 20)])
			err = rerr
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestResults(t *testing.T) {
	when := time.Date(2020, 2, 3, 4, 5, 6, 789, time.UTC)
	big := random(3 << 20)
	copy(big, "big")
	clear(big[3:900])
	c := collect(t, nil, func(dir string) {
		write(t, dir+"/big", big, 0o755)
		write(t, dir+"/d/e", []byte("e"), 0o444)
		write(t, dir+"/stdout", []byte("not the stream"), 0o644)
		write(t, dir+"/Stderr/x", []byte("x"), 0o644)
		write(t, dir+"/none", nil, 0o644)
		write(t, dir+"/secret", []byte("s"), 0)
		write(t, dir+"/r\xe9sultat", []byte("42"), 0o644)
		symlink(t, "d/e", dir+"/link")
		symlink(t, "/etc/passwd", dir+"/out")
		for _, name := range []string{"big", "d/e", "d"} {
			if err := os.Chtimes(dir+"/"+name, when, when); err != nil {
				t.Fatal(err)
			}
		}
	})
	outDir := t.TempDir()
	write(t, outDir+"/worker-3/stdout", []byte("the stream"), 0o644)
	write(t, outDir+"/worker-3/none", []byte("the user's own"), 0o644)
	symlink(t, "..", outDir+"/worker-3/d")
	p := serving(t, c.Set)
	p.wrap = func(s staging.Stream) staging.Stream { return &breakingStream{s, 1<<20 + 2000} }
	results := staging.NewResults(openRoot(t, outDir))
	got, err := results.Fetch(t.Context(), resultRequest(p, c.Set.Name()), 3, 1)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"Stderr.file": "directory", "Stderr.file/x": "-rw-r--r-- x", "big": "-rwxr-xr-x " + string(big[:20]), "d": "-> ..", "d~2": "directory", "d~2/e": "-r--r--r-- e",
		"link": "-> d/e", "none": "-rw-r--r-- the user's own", "none~2": "-rw-r--r-- ", "r\xe9sultat": "-rw-r--r-- 42", "secret": "-r-------- s",
		staging.ChangesName: disk.ProcessUmask().Limit(0o644).String() + " mode 0000 \"secret\"\n",
		"stdout":            "-rw-r--r-- the stream", "stdout.file": "-rw-r--r-- not the stream",
	}
	if diff := cmp.Diff(want, tree(t, outDir+"/worker-3")); diff != "" {
		t.Error(diff)
	}
	for _, name := range []string{"big", "d~2/e", "d~2"} {
		if fi, err := os.Stat(outDir + "/worker-3/" + name); err != nil || !fi.ModTime().Equal(when) {
			t.Errorf("%s: %v %v", name, fi.ModTime(), err)
		}
	}
	changed := []staging.Changed{{"Stderr", 0o755, "Stderr.file"}, {"secret", 0, "secret"}, {"stdout", 0o644, "stdout.file"}, {"d", 0, "d~2"}, {"none", 0, "none~2"}}
	less := func(l []staging.Changed) map[string]staging.Changed {
		m := make(map[string]staging.Changed)
		for _, c := range l {
			m[c.Name] = c
		}
		return m
	}
	if diff := cmp.Diff(less(changed), less(got.Changed)); diff != "" || got.ChangedCount != len(changed) {
		t.Error(diff)
	}
	if diff := cmp.Diff([]staging.Skipped{{"out", wire.AbsentLink, "/etc/passwd"}}, got.Skipped); diff != "" || got.SkippedCount != 1 || got.Files != 8 {
		t.Error(diff, got)
	}
	if entries, _ := os.ReadDir(outDir); len(entries) != 1 {
		t.Errorf("the output directory has %v, want only the worker's directory", entries)
	}
}

// After an interruption, only the missing data is fetched. No file appears among the results until all
// have arrived.
func TestResultsResume(t *testing.T) {
	c := collect(t, nil, func(dir string) {
		write(t, dir+"/a", random(3<<20), 0o644)
		write(t, dir+"/b/small", []byte("small"), 0o644)
		write(t, dir+"/c", random(5<<20), 0o644)
	})
	outDir := t.TempDir()
	results := staging.NewResults(openRoot(t, outDir))
	r := resultRequest(serving(t, c.Set), c.Set.Name())
	r.Streams = 1
	var received int64
	for try := int64(1); ; try++ {
		ctx, cancel := context.WithCancel(t.Context())
		r.Progress = func(done, _ int64) {
			if done < received {
				t.Errorf("try %d starts at %d bytes, but %d had already arrived", try, done, received)
			}
			if received = done; done >= try*2<<20 {
				cancel()
			}
		}
		_, err := results.Fetch(ctx, r, 0, 1)
		cancel()
		if err == nil {
			if try < 3 {
				t.Errorf("finished after %d tries, want at least 3", try)
			}
			break
		}
		if !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		if got := tree(t, outDir+"/worker-0"); len(got) != 0 {
			t.Fatalf("incomplete results are visible: %v", got)
		}
	}
	if got := tree(t, outDir+"/worker-0"); len(got) != 4 {
		t.Errorf("got %v, want 4 entries", got)
	}
}

// A newer attempt replaces all files of an older attempt. Files that the user has added are preserved.
func TestResultsOfOneAttempt(t *testing.T) {
	outDir := t.TempDir()
	results := staging.NewResults(openRoot(t, outDir))
	fetch := func(attempt uint32, names ...string) error {
		c := collect(t, nil, func(dir string) {
			for _, name := range names {
				write(t, dir+"/"+name, []byte(name), 0o644)
			}
		})
		_, err := results.Fetch(t.Context(), resultRequest(serving(t, c.Set), c.Set.Name()), 0, attempt)
		return err
	}
	if err := fetch(1, "both", "old/x", "first"); err != nil {
		t.Fatal(err)
	}
	write(t, outDir+"/worker-0/notes", []byte("notes"), 0o644)
	if err := fetch(2, "both", "second"); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"both": "-rw-r--r-- both", "second": "-rw-r--r-- second", "notes": "-rw-r--r-- notes"}
	if diff := cmp.Diff(want, tree(t, outDir+"/worker-0")); diff != "" {
		t.Error(diff)
	}
	if err := fetch(1, "late"); !errors.Is(err, staging.ErrSuperseded) {
		t.Errorf("fetching an older attempt: got %v, want ErrSuperseded", err)
	}
	// The newest attempt wrote no files.
	if _, err := results.Fetch(t.Context(), staging.ResultRequest{}, 0, 3); err != nil {
		t.Error(err)
	}
	if diff := cmp.Diff(map[string]string{"notes": "-rw-r--r-- notes"}, tree(t, outDir+"/worker-0")); diff != "" {
		t.Error(diff)
	}
}

// Only errors of the local directory match ErrDestination. Errors of the peer do not.
func TestResultsDistinguishLocalErrors(t *testing.T) {
	c := collect(t, nil, func(dir string) { write(t, dir+"/a", []byte("a"), 0o644) })
	outDir := t.TempDir()
	results := staging.NewResults(openRoot(t, outDir))
	r := resultRequest(serving(t, c.Set), c.Set.Name())
	write(t, outDir+"/worker-0", nil, 0o644)
	if _, err := results.Fetch(t.Context(), r, 0, 1); !errors.Is(err, staging.ErrDestination) {
		t.Errorf("with a file in place of the directory: got %v, want ErrDestination", err)
	}
	if err := os.Remove(outDir + "/worker-0"); err != nil {
		t.Fatal(err)
	}
	r.Set.Root[0]++
	if _, err := results.Fetch(t.Context(), r, 0, 1); err == nil || errors.Is(err, staging.ErrDestination) {
		t.Errorf("with a set that the peer lacks: got %v, want an error other than ErrDestination", err)
	}
	r.Set = c.Set.Name()
	if _, err := results.Fetch(t.Context(), r, 0, 1); err != nil {
		t.Error(err)
	}
}

// The launcher accepts only files that match the output globs and fit on its disk. A large file that
// repeats one chunk counts with its full size.
func TestResultsAreBounded(t *testing.T) {
	c := collect(t, nil, func(dir string) {
		write(t, dir+"/d/a.csv", []byte("1,2"), 0o644)
		write(t, dir+"/.bashrc", []byte("id"), 0o755)
	})
	outDir := t.TempDir()
	results := staging.NewResults(openRoot(t, outDir))
	r := resultRequest(serving(t, c.Set), c.Set.Name())
	r.Wanted = []string{"*.csv", "d/*"}
	if _, err := results.Fetch(t.Context(), r, 0, 1); !errors.Is(err, wire.ErrInvalid) || errors.Is(err, staging.ErrDestination) {
		t.Errorf("with an unrequested file: got %v, want ErrInvalid and not ErrDestination", err)
	}
	if got := tree(t, outDir+"/worker-0"); len(got) > 0 {
		t.Errorf("files of a rejected set were created: %v", got)
	}
	r.Wanted = append(r.Wanted, ".b*")
	if _, err := results.Fetch(t.Context(), r, 0, 2); err != nil || len(tree(t, outDir+"/worker-0")) != 3 {
		t.Errorf("with only requested files: got %v, error %v", tree(t, outDir+"/worker-0"), err)
	}

	block := random(1 << 20)
	c = collect(t, nil, func(dir string) { write(t, dir+"/bomb", bytes.Repeat(block, 16), 0o644) })
	p := serving(t, c.Set)
	r = resultRequest(p, c.Set.Name())
	r.Room = 8 << 20
	if _, err := results.Fetch(t.Context(), r, 1, 1); !errors.Is(err, staging.ErrDestination) || !errors.Is(err, staging.ErrFull) {
		t.Errorf("with too little space: got %v, want ErrDestination and ErrFull", err)
	}
	if got := tree(t, outDir); got[".part-worker-1/bomb"] != "" {
		t.Errorf("the file that does not fit was created: %v", got)
	}
	r.Room = 16 << 20
	if _, err := results.Fetch(t.Context(), r, 1, 1); err != nil {
		t.Errorf("with enough space: %v", err)
	}
}

// Files that are not selected need no room, and leave no empty directories.
func TestOnlySelectedResults(t *testing.T) {
	from := t.TempDir()
	to := t.TempDir()
	for _, name := range []string{"0/big", "0/deep/er/big", "0/deep/est/a.txt", "0/stdout", "1/big"} {
		write(t, filepath.Join(from, name), random(100_000), 0o600)
	}
	found, err := staging.Collect(t.Context(), openRoot(t, from))
	must(t, err)

	listed := 0
	r := resultRequest(serving(t, found.Set), found.Set.Name())
	r.Only = staging.LogsAnd(selecting(t, "*.txt").Globs, true)
	r.Room = 250_000
	r.Listed = func(string) { listed++ }
	_, err = (&staging.Gathered{Nested: true}).Fetch(t.Context(), r, openRoot(t, to))
	must(t, err)

	got := tree(t, to)
	if len(got) != 5 || got[filepath.FromSlash("0/deep/est/a.txt")] == "" || got[filepath.FromSlash("0/stdout")] == "" || listed != 5 {
		t.Errorf("got %q and %d listed files; want a.txt and stdout with their directories, and 5", got, listed)
	}
}

// collectScript returns the set of the files that a script writes.
func collectScript(t *testing.T, script string) *staging.Set {
	t.Helper()
	dir := t.TempDir()
	shell(t, dir, script)
	found, err := staging.Collect(t.Context(), openRoot(t, dir))
	must(t, err)
	return found.Set
}

// A site may send a file that matches no pattern only if a matching link needs it.
func TestOnlyLinksExcuseUnmatchedResults(t *testing.T) {
	for script, isAccepted := range map[string]bool{
		": >a; ln -s a best":                                 true,
		": >z; ln -s z y; ln -s y best":                      true,
		"mkdir d; : >a; ln -s ../a d/l; ln -s d best":        true,
		": >a; : >b; ln -s a best":                           false,
		": >a; ln -s a other; : >best":                       false,
		": >a; ln -s . best":                                 false,
		"mkdir d; : >d/a; ln -s . d/best":                    false,
		"mkdir d; : >d/a; : >d2; ln -s d best":               false,
		"mkdir d e; : >a; ln -s ../a e/l; ln -s d best":      false,
		"mkdir d; : >d/a; : >d/b; ln -s d l; ln -s l/a best": false,
	} {
		set := collectScript(t, "mkdir 0; cd 0; "+script)
		r := resultRequest(serving(t, set), set.Name())
		r.Wanted = []string{"best"}
		_, err := (&staging.Gathered{Nested: true}).Fetch(t.Context(), r, openRoot(t, t.TempDir()))
		if (err == nil) != isAccepted || (err != nil && !errors.Is(err, wire.ErrInvalid)) {
			t.Errorf("%s: got the error %v, want acceptance: %t", script, err, isAccepted)
		}
	}
}

// The pilot, the hub and the launcher agree on the files that a selected link adds to a partial download.
func TestSelectedLinkSelectsItsTarget(t *testing.T) {
	set := collectScript(t, "echo 6 >e6; echo 7 >e7; ln -s e7 best; ln -s e6 old; ln -s reads/a loose")
	only := func(name string) bool { return name == "best" }
	if linked := set.Reach(only); !linked.Has("e7") || linked.Has("e6") {
		t.Errorf("the link needs e7: %t, and e6: %t", linked.Has("e7"), linked.Has("e6"))
	}

	hub := openStore(t, 0)
	toHub := request(serving(t, set), set.Name())
	toHub.Only = only
	must(t, hub.Fetch(t.Context(), toHub))

	to := t.TempDir()
	r := resultRequest(serving(t, hub), set.Name())
	r.Only = only
	got, err := new(staging.Gathered).Fetch(t.Context(), r, openRoot(t, to))
	must(t, err)
	if diff := cmp.Diff(map[string]string{"best": "-> e7", "e7": "7\n"}, listing(t, to)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]staging.LooseLink{{Name: "loose", End: "reads/a"}}, got.Loose); diff != "" {
		t.Error(diff)
	}
}
