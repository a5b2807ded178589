package staging_test

import (
	"errors"
	"fmt"
	"iter"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// list formats each entry of a set as one line.
func list(s interface{ All() iter.Seq[*wire.File] }) (out []string) {
	for f := range s.All() {
		line := fmt.Sprintf("%o %s", f.Mode&0o777, f.Path)
		switch {
		case f.Mode&wire.ModeDir != 0:
			line += "/"
		case f.Mode&wire.ModeLink != 0:
			line = f.Path + " -> " + f.Link
		case f.Absent != 0:
			line = f.Path + ": " + f.Absent.String()
		default:
			line += fmt.Sprintf(" %d", f.Size)
		}
		out = append(out, line)
	}
	return out
}

func TestBuild(t *testing.T) {
	skip.UnlessSymlinks(t)
	dir := t.TempDir()
	write(t, dir+"/app.sh", []byte("#!/bin/sh\n"), 0o755)
	write(t, dir+"/data/b.txt", []byte("b"), 0o640)
	write(t, dir+"/data/sub/c.txt", nil, 0o600)
	symlink(t, "../b.txt", dir+"/data/sub/up")
	symlink(t, "nowhere", dir+"/data/dangling")
	symlink(t, "data", dir+"/alias")
	s := build(t,
		staging.Input{Src: dir + "/app.sh"},
		staging.Input{Src: dir + "/alias", Dst: "in/"},
		staging.Input{Src: dir + "/app.sh", Dst: "./x/../bin/run"},
		staging.Input{Src: dir + "/data/sub", Dst: "in/alias/more"},
	)
	want := []string{
		"755 app.sh 10",
		"755 bin/",
		"755 bin/run 10",
		"755 in/",
		"755 in/alias/",
		"640 in/alias/b.txt 1",
		"in/alias/dangling -> nowhere",
		"755 in/alias/more/",
		"600 in/alias/more/c.txt 0",
		"in/alias/more/up -> ../b.txt",
		"755 in/alias/sub/",
		"600 in/alias/sub/c.txt 0",
		"in/alias/sub/up -> ../b.txt",
	}
	if diff := cmp.Diff(want, list(s)); diff != "" {
		t.Error(diff)
	}
	again := build(t, staging.Input{Src: dir + "/data", Dst: "."})
	if again.Root() != build(t, staging.Input{Src: dir + "/data/", Dst: "."}).Root() {
		t.Error("two builds of the same files have different root digests")
	}
}

func TestBuildRejectsInvalidInputs(t *testing.T) {
	dir := t.TempDir()
	file := write(t, dir+"/f", []byte("x"), 0o644)
	one := dir + "/one"
	two := dir + "/two"
	write(t, one+"/f", []byte("one"), 0o644)
	write(t, two+"/f", []byte("two"), 0o644)
	tests := []struct {
		name   string
		inputs []staging.Input
	}{
		{"absent", []staging.Input{{Src: dir + "/none"}}},
		{"device", []staging.Input{{Src: os.DevNull}}},
		{"absolute destination", []staging.Input{{Src: file, Dst: "/tmp/x"}}},
		{"escaping destination", []staging.Input{{Src: file, Dst: "a/../../x"}}},
		{"file sent to the root", []staging.Input{{Src: file, Dst: "."}}},
		{"same destination", []staging.Input{{Src: one, Dst: "."}, {Src: two, Dst: "."}}},
		{"inside a file", []staging.Input{{Src: file}, {Src: file, Dst: "f/g"}}},
		{"inside a directory", []staging.Input{{Src: one + "/f", Dst: "d/f"}, {Src: two, Dst: "d"}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := staging.Build(t.Context(), tt.inputs, staging.BuildOptions{})
			if err == nil {
				t.Fatal("Build succeeded, want an error")
			}
			golden.Check(t, "", err)
		})
	}
}

// A file that is listed twice, or two files with the same destination and content, become one entry.
func TestBuildOverlap(t *testing.T) {
	skip.UnlessSymlinks(t)
	dir := t.TempDir()
	write(t, dir+"/p/main", []byte("main"), 0o755)
	write(t, dir+"/p/lib/x", []byte("x"), 0o644)
	write(t, dir+"/copy/x", []byte("x"), 0o600)
	write(t, dir+"/copy/y", []byte("y"), 0o600)
	symlink(t, "main", dir+"/p/alias")
	s := build(t,
		staging.Input{Src: dir + "/p/main"},
		staging.Input{Src: dir + "/p", Dst: "."},
		staging.Input{Src: dir + "/p/lib"},
		staging.Input{Src: dir + "/copy", Dst: "lib"},
		staging.Input{Src: dir + "/p/alias"},
		staging.Input{Src: dir + "/p/main"},
	)
	want := []string{"755 alias 4", "755 lib/", "644 lib/x 1", "600 lib/y 1", "755 main 4"}
	if diff := cmp.Diff(want, list(s)); diff != "" {
		t.Error(diff)
	}
}

// Links to files in the set are made relative. Other links point to the absolute path of their local
// target.
func TestBuildLinks(t *testing.T) {
	skip.UnlessSymlinks(t)
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/lib/sub/x", []byte("x"), 0o644)
	write(t, dir+"/app/y", []byte("y"), 0o644)
	write(t, dir+"/archive", nil, 0o644)
	for name, target := range map[string]string{
		"across": "../lib/sub/x", "absolute": dir + "/lib/sub/x", "here": dir + "/app/y", "zigzag": "none/../y", "dangling": "none",
		"python": "/usr/bin/python3", "out": "../archive", "top": dir + "/app",
	} {
		symlink(t, target, dir+"/app/"+name)
	}
	s := build(t, staging.Input{Src: dir + "/app", Dst: "deep/app"}, staging.Input{Src: dir + "/lib", Dst: "lib"})
	want := []string{"755 deep/", "755 deep/app/", "deep/app/absolute -> ../../lib/sub/x", "deep/app/across -> ../../lib/sub/x", "deep/app/dangling -> none",
		"deep/app/here -> y", "deep/app/out -> " + dir + "/archive", "deep/app/python -> /usr/bin/python3", "deep/app/top -> .", "644 deep/app/y 1", "deep/app/zigzag -> y",
		"755 lib/", "755 lib/sub/", "644 lib/sub/x 1"}
	if diff := cmp.Diff(want, list(s)); diff != "" {
		t.Error(diff)
	}
	outside := []string{dir + "/app/out -> " + dir + "/archive", dir + "/app/python -> /usr/bin/python3"}
	if diff := cmp.Diff(outside, s.Outside); diff != "" {
		t.Error(diff)
	}
}

func TestBuildExcludesEntries(t *testing.T) {
	skip.UnlessUnix(t, "the test lists the file of a socket")
	dir := t.TempDir()
	write(t, dir+"/zorilla-old/worker-0/x", []byte("x"), 0o644)
	write(t, dir+"/a", nil, 0o644)
	l, err := net.Listen("unix", dir+"/sock")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s, err := staging.Build(t.Context(), []staging.Input{{Src: dir, Dst: "."}}, staging.BuildOptions{Exclude: func(d string) bool { return strings.HasPrefix(filepath.Base(d), "zorilla-") }})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"644 a 0"}, list(s)); diff != "" || len(s.Skipped) != 1 || !strings.Contains(s.Skipped[0], fmt.Sprintf("sock (%s)", wire.AbsentSocket)) {
		t.Error(diff, s.Skipped)
	}
}

// Runs of zeros become holes, whether or not the file is sparse on disk.
func TestBuildHoles(t *testing.T) {
	dir := t.TempDir()
	size := int64(3<<30 + 5)
	if testing.Short() {
		size = 10<<20 + 5
	}
	write(t, dir+"/sparse", []byte("begin"), 0o644)
	if err := os.Truncate(dir+"/sparse", size); err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/written", make([]byte, 70000), 0o644)
	s := build(t, staging.Input{Src: dir, Dst: "."})
	var chunks []wire.Chunk
	for f := range s.All() {
		chunks = append(chunks, f.Chunks...)
	}
	if n := len(chunks); n < 3 || n > 6 || chunks[0].IsHole() || !chunks[1].IsHole() || !chunks[n-1].IsHole() || chunks[n-1].Size != 70000 {
		t.Errorf("got chunks %v, want one data chunk followed by holes", chunks)
	}
}

func TestSetDetectsChangedFile(t *testing.T) {
	for name, modify := range map[string]func(t *testing.T, path string, fi os.FileInfo){
		"gone":  func(t *testing.T, path string, _ os.FileInfo) { os.Remove(path) },
		"grown": func(t *testing.T, path string, _ os.FileInfo) { write(t, path, []byte("longer content"), 0o644) },
		"same size and time": func(t *testing.T, path string, fi os.FileInfo) {
			write(t, path, []byte("bb"), 0o644)
			os.Chtimes(path, fi.ModTime(), fi.ModTime())
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := write(t, t.TempDir()+"/data.csv", []byte("aa"), 0o644)
			fi, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			s := build(t, staging.Input{Src: path})
			modify(t, path, fi)
			_, err = s.Blob(t.Context(), chunkOf(s), nil)
			if !errors.Is(err, staging.ErrChanged) || !strings.Contains(err.Error(), "data.csv") {
				t.Fatalf("Blob: got %v, want ErrChanged with the file's name", err)
			}
			// The fetching peer also gets an error that names the file.
			store := openStore(t, 0)
			want := err.Error()
			err = store.Fetch(t.Context(), request(serving(t, s), s.Name()))
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Fetch: got %v, want the error of Blob", err)
			}
		})
	}
}

// chunkOf returns the first chunk of a set.
func chunkOf(s interface{ All() iter.Seq[*wire.File] }) wire.Digest {
	for f := range s.All() {
		if len(f.Chunks) > 0 {
			return f.Chunks[0].Digest
		}
	}
	panic("no chunks")
}

// A set with a snapshot serves the original content, even after its files are changed or removed.
func TestSnapshotPreservesInputs(t *testing.T) {
	dir := t.TempDir()
	state := t.TempDir()
	snapshot, err := staging.NewInputSnapshot(state)
	if err != nil {
		t.Fatal(err)
	}
	big := random(17<<20 + 3)
	write(t, dir+"/big", big, 0o644)
	write(t, dir+"/small", []byte("small"), 0o755)
	s, err := staging.Build(t.Context(), []staging.Input{{Src: dir, Dst: "."}}, staging.BuildOptions{Snapshot: snapshot})
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/small", []byte("other"), 0o644)
	if rest, err := s.CompleteSnapshot(t.Context()); err != nil || rest.Files != 0 {
		t.Errorf("CompleteSnapshot = %+v, %v; want all files copied", rest, err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	store := openStore(t, 0)
	workDir := t.TempDir()
	if err := store.Fetch(t.Context(), request(serving(t, s), s.Name())); err != nil {
		t.Fatal(err)
	}
	if err := staging.Materialize(t.Context(), s.Name(), store, openRoot(t, workDir)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"big": string(big), "small": "small"} {
		if got, err := os.ReadFile(workDir + "/" + name); err != nil || string(got) != want {
			t.Errorf("%s has wrong content (%d bytes), error %v", name, len(got), err)
		}
	}
	if err := snapshot.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(state); len(left) != 0 {
		t.Errorf("files remain after Close: %v", left)
	}
}

// A file that changes before it is copied to the snapshot is reported, and serving it fails.
func TestSnapshotReportsFileChangedBeforeCopy(t *testing.T) {
	dir := t.TempDir()
	snapshot, err := staging.NewInputSnapshot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	write(t, dir+"/big", random(17<<20), 0o644)
	s, err := staging.Build(t.Context(), []staging.Input{{Src: dir + "/big"}}, staging.BuildOptions{Snapshot: snapshot})
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir+"/big", random(17<<20+1), 0o644)
	rest, err := s.CompleteSnapshot(t.Context())
	if err != nil || rest.Files != 1 || !strings.HasSuffix(rest.First, "/big") {
		t.Errorf("CompleteSnapshot = %+v, %v; want big reported as not copied", rest, err)
	}
	if _, err := s.Blob(t.Context(), chunkOf(s), nil); !errors.Is(err, staging.ErrChanged) {
		t.Errorf("Blob: got %v, want ErrChanged", err)
	}
}

// A file is replaced whether it is an input itself or is in an input directory.
func TestBuildReplacesFiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"in/a/run.sh": "one\r\n", "in/b": "b", "fixed": "one\n"} {
		write(t, filepath.Join(dir, name), []byte(text), 0o644)
	}
	script, err := staging.RealPath(filepath.Join(dir, "in/a/run.sh"))
	if err != nil {
		t.Fatal(err)
	}
	o := staging.BuildOptions{Adapt: func(f staging.LocalFile) (staging.LocalFile, error) {
		if f.Path == script {
			f.Path = filepath.Join(dir, "fixed")
		}
		return f, nil
	}}
	want, err := staging.Build(t.Context(), []staging.Input{{Src: filepath.Join(dir, "fixed"), Dst: "a/run.sh"}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, in := range []staging.Input{{Src: filepath.Join(dir, "in"), Dst: "."}, {Src: script, Dst: "a/run.sh"}} {
		got, err := staging.Build(t.Context(), []staging.Input{in}, o)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(list(got), list(want)[1]) {
			t.Errorf("%s: got entries %q, want them to include %q", in.Src, list(got), list(want)[1])
		}
	}
}

// TestLateCopyIsVerified changes the content of a large file between hashing and copying, and preserves
// its size and time.
func TestLateCopyIsVerified(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "data")
	write := func(text string) error {
		return errors.Join(os.WriteFile(file, []byte(text), 0o600), os.Truncate(file, 20<<20), os.Chtimes(file, time.Time{}, time.Unix(1e9, 0)))
	}
	snapshot, err := staging.NewInputSnapshot(t.TempDir())
	if err := errors.Join(err, write("old")); err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	set, err := staging.Build(t.Context(), []staging.Input{{Src: file}}, staging.BuildOptions{Snapshot: snapshot})
	if err := errors.Join(err, write("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := set.CompleteSnapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	for f := range set.All() {
		if _, err := set.Blob(t.Context(), f.Chunks[0].Digest, nil); err == nil {
			t.Error("the new bytes are served under the old digest")
		}
	}
}
