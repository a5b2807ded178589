package staging_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

func TestCheckGlob(t *testing.T) {
	for _, bad := range []string{"", "!", "!first", "../x", "a/../b", "[", "a/[x", strings.Repeat("a/", 65) + "b", strings.Repeat("{a,b}", 9), "{a,../b}"} {
		if glob.Check(bad) == nil {
			t.Errorf("Check accepted the invalid pattern %q", bad)
		}
	}
	for _, good := range []string{"*", "**", "a/**/b", "out/", "./x", "[a-z]?.txt", "{a,b}.csv", "{a", "a}{b}", "{a,b\\\\}}", strings.Repeat("{a,b}", 8)} {
		if err := glob.Check(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
}

// collected is the outcome of [collect].
type collected struct {
	*staging.Collected
	staging.Moved
}

// collect prepares a workspace with the inputs input.txt and sub/old, calls make to write results into the project,
// and collects them.
func collect(t *testing.T, globs []string, make func(dir string)) collected {
	t.Helper()
	src := t.TempDir()
	to := t.TempDir()
	write(t, src+"/input.txt", []byte("input"), 0o644)
	write(t, src+"/sub/old", []byte("old"), 0o644)
	s := newSpace(t, byScan, src, "")
	make(s.project)

	moved, err := s.Finish(t.Context(), selecting(t, globs...))
	must(t, err)
	if moved.Any {
		to = s.results
	}
	found, err := staging.Collect(t.Context(), openRoot(t, to))
	must(t, err)
	return collected{found, moved}
}

func TestCollect(t *testing.T) {
	results := func(dir string) {
		write(t, dir+"/result.txt", []byte("r"), 0o644)
		write(t, dir+"/sub/new", []byte("n"), 0o600)
		write(t, dir+"/out/a/deep.txt", []byte("d"), 0o644)
		write(t, dir+"/out/b.bin", []byte("b"), 0o755)
		makeDirs(dir + "/out/empty")
	}
	tests := []struct {
		globs     []string
		want      []string
		unmatched []string
	}{
		{nil, []string{"755 out/", "755 out/a/", "644 out/a/deep.txt 1", "755 out/b.bin 1", "755 out/empty/", "644 result.txt 1", "755 sub/", "600 sub/new 1"}, nil},
		{[]string{"{result,none}.txt", "{out/{b,c}.bin,*.gone}"}, []string{"755 out/", "755 out/b.bin 1", "644 result.txt 1"}, nil},
		{[]string{"/*.txt"}, []string{"644 result.txt 1"}, nil},
		{[]string{"input.txt", "*.nope"}, nil, []string{"input.txt", "*.nope"}},
		{[]string{"out"}, []string{"755 out/", "755 out/a/", "644 out/a/deep.txt 1", "755 out/b.bin 1", "755 out/empty/"}, nil},
		{[]string{"**/*.txt"}, []string{"755 out/", "755 out/a/", "644 out/a/deep.txt 1", "644 result.txt 1"}, nil},
		{[]string{"out/*.bin", "sub/"}, []string{"755 out/", "755 out/b.bin 1", "755 sub/", "600 sub/new 1"}, nil},
		{[]string{"**"}, []string{"755 out/", "755 out/a/", "644 out/a/deep.txt 1", "755 out/b.bin 1", "755 out/empty/", "644 result.txt 1", "755 sub/", "600 sub/new 1"}, nil},
	}
	for _, tt := range tests {
		t.Run(fmt.Sprint(tt.globs), func(t *testing.T) {
			c := collect(t, tt.globs, results)
			if diff := cmp.Diff(tt.want, list(c.Set)); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(tt.unmatched, c.Unmatched); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// A change in place is detected even if the size is the same and the change follows the baseline
// immediately.
func TestCollectDetectsChange(t *testing.T) {
	c := collect(t, []string{"input.txt"}, func(dir string) {
		f, err := os.OpenFile(dir+"/input.txt", os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		f.WriteString("INPUT")
		f.Close()
	})
	if got := list(c.Set); len(got) != 1 {
		t.Errorf("after overwriting the file: got %v, want one entry", got)
	}
	c = collect(t, []string{"input.txt"}, func(dir string) {
		os.Chtimes(dir+"/input.txt", time.Now(), time.Now().Add(time.Hour))
	})
	if got := list(c.Set); len(got) != 1 {
		t.Errorf("after changing the time: got %v, want one entry", got)
	}
}

// Links that point inside the directory are preserved. Entries that cannot be transferred are listed with
// a reason.
func TestCollectSkips(t *testing.T) {
	c := collect(t, nil, func(dir string) {
		write(t, dir+"/a", nil, 0o644)
		symlink(t, "a", dir+"/good")
		makeDirs(dir + "/out")
		symlink(t, dir+"/a", dir+"/out/here")
		symlink(t, dir+"/sub", dir+"/to-dir")
		symlink(t, "/etc/passwd", dir+"/absolute")
		symlink(t, "../../x", dir+"/escaping")
		symlink(t, "sub/../../x", dir+"/hidden")
		l, err := net.Listen("unix", dir+"/sock")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
	})
	want := []string{"644 a 0", "absolute -> /etc/passwd", "escaping -> ../../x", "good -> a", "hidden -> sub/../../x", "755 out/", "out/here -> ../a", "sock: " + wire.AbsentSocket.String(), "to-dir -> sub"}
	if diff := cmp.Diff(want, list(c.Set)); diff != "" {
		t.Error(diff)
	}
	skipped := []staging.Skipped{
		{Name: "absolute", Reason: wire.AbsentLink, Detail: "/etc/passwd"},
		{Name: "escaping", Reason: wire.AbsentLink, Detail: "../../x"},
		{Name: "hidden", Reason: wire.AbsentLink, Detail: "sub/../../x"},
		{Name: "sock", Reason: wire.AbsentSocket},
	}
	if diff := cmp.Diff(skipped, c.Skipped); diff != "" || c.SkippedCount != 4 {
		t.Error(diff, c.SkippedCount)
	}
}

// Files without read permission are still collected, and have their original mode in the set.
func TestCollectReadsUnreadableFiles(t *testing.T) {
	skip.UnlessUnix(t, "file modes")
	dir := scratch(t)
	write(t, dir+"/d/answer", []byte("42"), 0)
	must(t, os.Chmod(dir+"/d", 0))

	c, err := staging.Collect(t.Context(), openRoot(t, dir))
	must(t, err)
	if diff := cmp.Diff([]string{"0 d/", "0 d/answer 2"}, list(c.Set)); diff != "" || c.SkippedCount != 0 {
		t.Error(diff, c.Skipped)
	}
	b, err := c.Set.Blob(t.Context(), chunkOf(c.Set), nil)
	if string(b) != "42" {
		t.Errorf("%q %v", b, err)
	}
}

// rawSource is a Source that serves arbitrary blobs.
type rawSource map[wire.Digest][]byte

func (r rawSource) add(b []byte) wire.Digest {
	d := wire.Digest(blake3.Sum256(b))
	r[d] = b
	return d
}

// set adds a manifest and returns its name.
func (r rawSource) set(m *wire.Manifest) staging.Name {
	return staging.Name{Root: r.add(wire.EncodeManifest(m))}
}

func TestHostileManifests(t *testing.T) {
	file := func(path string) wire.File { return wire.File{Path: path, Mode: 0o644} }
	dir := func(path string) wire.File { return wire.File{Path: path, Mode: wire.ModeDir | 0o755} }
	link := func(path, to string) wire.File {
		return wire.File{Path: path, Mode: wire.ModeLink | 0o777, Link: to}
	}
	src := rawSource{}
	part := func(n uint32, files ...wire.File) wire.Part {
		return wire.Part{Digest: src.set(&wire.Manifest{Files: files}).Root, Files: n}
	}
	parts := func(list ...wire.Part) staging.Name { return src.set(&wire.Manifest{Parts: list}) }
	files := func(list ...wire.File) staging.Name { return src.set(&wire.Manifest{Files: list}) }
	for name, set := range map[string]staging.Name{
		"garbage":                     {Root: src.add([]byte("\xa1garbage"))},
		"empty":                       {Root: src.add(nil)},
		"below a link":                files(link("a", "b"), file("a/x"), dir("b")),
		"below a file":                files(file("a"), file("a/x")),
		"unlisted parent":             files(file("a/x")),
		"unsorted parts":              parts(part(1, file("b")), part(1, file("a"))),
		"duplicate path in two parts": parts(part(1, file("a")), part(1, file("a"))),
		"below another part":          parts(part(1, link("a", ".")), part(1, file("a/x"))),
		"wrong file count":            parts(part(2, file("a"))),
		"nested root manifest":        parts(wire.Part{Digest: parts(part(1, file("a"))).Root, Files: 1}),
		"wrong number of times":       {Root: files(file("a")).Root, Times: src.add(wire.EncodeTimes(&wire.Times{Of: []int64{1, 2}}))},
		"malformed times":             {Root: files(file("a")).Root, Times: src.add([]byte("x"))},
	} {
		t.Run(name, func(t *testing.T) {
			p := serving(t, src)
			outDir := openRoot(t, t.TempDir())
			results := staging.NewResults(outDir)
			if _, err := results.Fetch(t.Context(), resultRequest(p, set), 0, 1); err == nil {
				t.Error("Results.Fetch accepted the manifest")
			}
			if err := results.Close(); err != nil {
				t.Error(err)
			}
			store := openStore(t, 0)
			if err := store.Fetch(t.Context(), request(p, set)); err == nil {
				t.Error("Store.Fetch accepted the manifest")
			}
			if staging.Materialize(t.Context(), set, store, outDir) == nil {
				t.Error("Materialize accepted the manifest")
			}
		})
	}
}

func (r rawSource) Blob(_ context.Context, d wire.Digest, _ []byte) ([]byte, error) {
	b, ok := r[d]
	if !ok {
		return nil, staging.ErrNotHeld
	}
	return b, nil
}
