//go:build unix

package image_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/pilot/image"
	. "github.com/zorilla-grid/zorilla/pilot/image/imagetest"
	limits "github.com/zorilla-grid/zorilla/staging/unpack"
)

type files = map[string]string

// unpack unpacks the image at path, and returns its root. It fails the test if anything is written beside the root.
func unpack(t *testing.T, path string, o image.Options) (root string, config image.Config, err error) {
	t.Helper()
	if o.Arch == "" {
		o.Arch = runtime.GOARCH
	}
	o.Temp = t.TempDir()
	img, err := image.Open(path, o)
	if err != nil {
		return "", config, err
	}
	defer img.Close()
	parent := t.TempDir()
	root = filepath.Join(parent, "root")
	if err := os.Mkdir(root, 0o700); err != nil {
		t.Fatal(err)
	}
	err = img.Unpack(root, o.MinFree)
	if entries, _ := os.ReadDir(parent); len(entries) != 1 {
		t.Errorf("the parent of the root has the files %v", entries)
	}
	return root, img.Config, err
}

func unpackLayers(t *testing.T, layers ...[]byte) (string, error) {
	t.Helper()
	root, _, err := unpack(t, WriteFile(t, "image.tar", Tar(Docker(Image{Layers: layers})...)), image.Options{})
	return root, err
}

func wantFiles(t *testing.T, root string, want files) {
	t.Helper()
	if diff := cmp.Diff(want, List(t, root)); diff != "" {
		t.Errorf("files (-want +got):\n%s", diff)
	}
}

func TestLayers(t *testing.T) {
	for _, c := range []struct {
		name         string
		lower, upper []Member
		want         files
	}{
		{
			name:  "modes",
			lower: []Member{File("suid", "").WithMode(0o6755), File("none", "x").WithMode(0), Dir("tmp", 0o1777), Dir("closed", 0), Dir("group", 0o2750)},
			want:  files{"suid": "755 ", "none": "400 x", "tmp": "1777/", "closed": "700/", "group": "750/"},
		},
		{
			name:  "writes into a read-only directory",
			lower: []Member{Dir("d", 0o555), File("d/old", "1").WithMode(0)},
			upper: []Member{File("d/old", "2"), File("d/new", "3")},
			want:  files{"d": "755/", "d/old": "644 2", "d/new": "644 3"},
		},
		{
			name:  "changes of type",
			lower: []Member{File("a/x", ""), File("b", ""), Symlink("c", "a"), Symlink("d", "b")},
			upper: []Member{File("a", "a"), Dir("b", 0o755), Dir("c", 0o755), File("d", "d")},
			want:  files{"a": "644 a", "b": "755/", "c": "755/", "d": "644 d"},
		},
		{
			name:  "links are resolved inside the root",
			lower: []Member{Dir("usr/lib", 0o755), Symlink("lib", "usr/lib"), Symlink("usr/abs", "/usr/lib"), Symlink("up", "../../..")},
			upper: []Member{File("lib/a", ""), File("usr/abs/b", ""), File("up/c", ""), File("/d", "")},
			want: files{
				"usr": "755/", "usr/lib": "755/", "lib": "-> usr/lib", "usr/abs": "-> /usr/lib", "up": "-> ../../..",
				"usr/lib/a": "644 ", "usr/lib/b": "644 ", "c": "644 ", "d": "644 ",
			},
		},
		{
			name:  "a parent link is replaced",
			lower: []Member{Symlink("l", "."), File("l/a", ""), Symlink("l/l", "sub"), File("l/b", "")},
			want:  files{"l": "-> sub", "a": "644 ", "sub": "755/", "sub/b": "644 "},
		},
		{
			name:  "whiteouts",
			lower: []Member{File("f", ""), File("d/x", ""), File("kept", ""), Symlink("l", "kept")},
			upper: []Member{File(".wh.f", ""), File(".wh.d", ""), File(".wh.l", ""), File("no/.wh.such", ""), File("new", ""), File(".wh.new", "")},
			want:  files{"kept": "644 ", "new": "644 "},
		},
		{
			name:  "opaque directory",
			lower: []Member{File("d/old", ""), File("d/sub/old", ""), File("other", "")},
			upper: []Member{File("d/sub/before", ""), File("d/.wh..wh..opq", ""), File("d/after", "")},
			want:  files{"d": "755/", "d/sub": "755/", "d/sub/before": "644 ", "d/after": "644 ", "other": "644 "},
		},
		{
			name:  "a replaced file does not change its hard links",
			lower: []Member{File("a", "old"), Link("b", "a"), Link("a", "a")},
			upper: []Member{Link("c", "/a"), File("a", "new")},
			want:  files{"a": "644 new", "b": "644 old", "c": "644 old"},
		},
		{
			name:  "special files",
			lower: []Member{File("null", "")},
			upper: []Member{{Type: tar.TypeChar, Name: "null"}, {Type: tar.TypeBlock, Name: "sda"}, {Type: tar.TypeFifo, Name: "pipe"}, Link("disk", "sda")},
			want:  files{},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			root, err := unpackLayers(t, Tar(c.lower...), Tar(c.upper...))
			if err != nil {
				t.Fatal(err)
			}
			wantFiles(t, root, c.want)
		})
	}
}

func TestTimesLinksAndHoles(t *testing.T) {
	sparse := "x" + strings.Repeat("\x00", 1<<20)
	root, err := unpackLayers(t, Tar(Dir("d", 0o755), File("d/a", sparse)), Tar(Link("d/b", "d/a")))
	if err != nil {
		t.Fatal(err)
	}
	content := "644 " + Digest([]byte(sparse))
	wantFiles(t, root, files{"d": "755/", "d/a": content, "d/b": content})
	wantTimesAndLink(t, root, "d", "d/a", "d/b")
}

// wantTimesAndLink checks the times of a directory and of two hard links to one file.
func wantTimesAndLink(t *testing.T, root string, names ...string) {
	t.Helper()
	var infos []os.FileInfo
	for _, name := range names {
		info, err := os.Stat(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		if !info.ModTime().Equal(Time) {
			t.Errorf("%s has the time %v, want %v", name, info.ModTime(), Time)
		}
		infos = append(infos, info)
	}
	if !os.SameFile(infos[1], infos[2]) {
		t.Errorf("%v are separate files", names[1:])
	}
}

func TestHostileLayers(t *testing.T) {
	outside := WriteDir(t, []Member{File("secret", "secret")})
	var bomb bytes.Buffer
	if err := tar.NewWriter(&bomb).WriteHeader(&tar.Header{Name: "bomb", Size: 1 << 40}); err != nil {
		t.Fatal(err)
	}
	anyError := errors.New("any error")
	for _, c := range []struct {
		name  string
		layer []byte
		want  error // nil means that the layer is harmless inside its root
	}{
		{"path", Tar(File("a/../../x", "")), image.ErrUnsafe},
		{"hard link", Tar(Link("x", "../x")), image.ErrUnsafe},
		{"whiteout of the parent", Tar(File(".wh...", "")), image.ErrUnsafe},
		{"whiteout without a name", Tar(File("d/.wh.", "")), image.ErrUnsafe},
		{"root as a link", Tar(Symlink(".", outside)), image.ErrUnsafe},
		{"hard link to the host", Tar(Link("x", outside+"/secret")), os.ErrNotExist},
		{"hard link through a link", Tar(Symlink("l", outside), Link("x", "l/secret")), os.ErrNotExist},
		{"loop", Tar(Symlink("l", "l"), File("l/x", "")), anyError},
		{"long path", Tar(File(strings.Repeat("a/", 2000)+"x", "")), anyError},
		{"huge file", bomb.Bytes(), limits.ErrTooLarge},
		{"truncated", Tar(File("x", strings.Repeat("x", 2000)))[:1000], image.ErrCorrupt},
		{"no archive", bytes.Repeat([]byte("x"), 1000), image.ErrCorrupt},
		{"write through a link", Tar(Symlink("l", outside), File("l/secret", "changed")), nil},
		{"write to a link", Tar(Symlink("l", outside+"/secret"), File("l", "changed")), nil},
		{"mode through a link", Tar(Symlink("l", outside+"/secret"), Link("h", "l"), Dir("h", 0o777)), nil},
		{"whiteout through a link", Tar(Symlink("l", outside), File("l/.wh.secret", ""), File("l/.wh..wh..opq", "")), nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := List(t, outside)
			_, err := unpackLayers(t, c.layer)
			if !errors.Is(err, c.want) && (err == nil || !errors.Is(c.want, anyError)) {
				t.Errorf("got the error %v, want %v", err, c.want)
			}
			wantFiles(t, outside, before)
		})
	}
}

// The files of a layout must be regular files inside it.
func TestLayoutRefersToOtherFiles(t *testing.T) {
	for _, members := range [][]Member{OCI(sample("one")), Docker(sample("one"))} {
		outside := WriteDir(t, members)
		for _, m := range members {
			if m.Name == "oci-layout" { // is not read
				continue
			}
			for kind, create := range map[string]func(path string) error{
				"link": func(path string) error { return os.Symlink(filepath.Join(outside, m.Name), path) },
				"pipe": func(path string) error { return syscall.Mkfifo(path, 0o600) },
			} {
				dir := WriteDir(t, members)
				path := filepath.Join(dir, m.Name)
				if err := errors.Join(os.Remove(path), create(path)); err != nil {
					t.Fatal(err)
				}
				if _, _, err := unpack(t, dir, image.Options{}); err == nil {
					t.Errorf("%s is a %s, but there is no error", m.Name, kind)
				}
			}
		}
	}
}

// The work for a path grows with its depth, not with the square of it. Each directory that is opened allocates memory,
// and unlike the time, the number of allocations does not depend on the load.
func TestDeepPaths(t *testing.T) {
	allocations := func(depth int) float64 {
		deep := strings.Repeat("d/", depth)
		lower := Tar(File(deep+"old", ""), Symlink("link", "/"+deep))
		upper := Tar(File("link/new", ""), Dir(deep+"dir", 0o755), File(".wh..wh..opq", ""))
		return testing.AllocsPerRun(1, func() {
			if _, err := unpackLayers(t, lower, upper); err != nil {
				t.Fatal(err)
			}
		})
	}
	if shallow, deep := allocations(50), allocations(400); deep > 12*shallow {
		t.Errorf("%v allocations at depth 50, but %v at depth 400", shallow, deep)
	}
}

func TestRootFS(t *testing.T) {
	outside := WriteDir(t, []Member{File("secret", "secret")})
	dir, err := unpackLayers(t, Tar(File("store/file", "inside"), Symlink("absolute", "/store"), Symlink("up", "../../store"), Symlink("out", outside)))
	if err := errors.Join(err, syscall.Mkfifo(dir+"/pipe", 0o600)); err != nil {
		t.Fatal(err)
	}
	root, err := image.OpenRootFS(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()

	for name, want := range (files{"absolute/file": "inside", "up/file": "inside", "out/secret": "", "pipe": "", "pipe/file": ""}) {
		if got, err := fs.ReadFile(root, name); string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q and the error %v, want %q", name, got, err, want)
		}
	}
}

func TestFullDisk(t *testing.T) {
	layer := Tar(File("large", strings.Repeat("x", 17<<20)))
	path := WriteDir(t, Docker(Image{Layers: [][]byte{layer}}))
	if _, _, err := unpack(t, path, image.Options{MinFree: math.MaxInt64}); !errors.Is(err, limits.ErrDiskFull) {
		t.Errorf("got the error %v, want %v", err, limits.ErrDiskFull)
	}
}

// sample returns an image whose file "name" has the given content.
func sample(name string) Image {
	return Image{Tag: name, Env: []string{"A=b"}, Entrypoint: []string{"run"}, Layers: [][]byte{Tar(File("name", name))}}
}

func TestFormats(t *testing.T) {
	img := sample("one")
	other := sample("two")
	foreign := sample("foreign")
	foreign.Arch = "s390x"

	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	withZstd := Docker(img)
	withZstd[0].Content = string(encoder.EncodeAll(img.Layers[0], nil))
	linked := Docker(img)
	linked = append(linked, File("copy", linked[0].Content), Symlink(linked[0].Name, "../copy"))[1:]
	partial := OCI(foreign, img)[3:] // lacks the three blobs of the first image

	for _, c := range []struct{ name, path, tag string }{
		{"Docker archive", WriteFile(t, "x", Tar(Docker(img)...)), ""},
		{"compressed archive", WriteFile(t, "x", Gzip(Tar(Docker(img)...))), ""},
		{"layer with zstd", WriteFile(t, "x", Tar(withZstd...)), ""},
		{"linked layer", WriteFile(t, "x", Tar(linked...)), ""},
		{"OCI archive", WriteFile(t, "x", Tar(OCI(foreign, img)...)), ""},
		{"OCI layout", WriteDir(t, OCI(img)), ""},
		{"missing platform", WriteDir(t, partial), ""},
		{"platform only in the index", WriteDir(t, append(Docker(foreign), OCI(foreign, img)...)), ""},
		{"Docker tag", WriteDir(t, Docker(other, img)), "test:one"},
		{"OCI tag", WriteDir(t, OCI(other, img)), "one"},
	} {
		t.Run(c.name, func(t *testing.T) {
			root, config, err := unpack(t, c.path, image.Options{Tag: c.tag})
			if err != nil {
				t.Fatal(err)
			}
			wantFiles(t, root, files{"name": "644 one"})
			if diff := cmp.Diff(image.Config{Env: img.Env, Entrypoint: img.Entrypoint}, config); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
		})
	}

	_, _, err = unpack(t, WriteDir(t, OCI(foreign)), image.Options{})
	if mismatch, ok := errors.AsType[*image.PlatformError](err); !ok || !slices.Equal(mismatch.Have, []string{"linux/s390x"}) {
		t.Errorf("got the error %v for an image of another platform", err)
	}
	if _, _, err = unpack(t, WriteDir(t, OCI(img, other)), image.Options{}); err == nil || !strings.Contains(err.Error(), "one, two") {
		t.Errorf("got the error %v for two images, want their tags", err)
	}
	for _, data := range [][]byte{nil, []byte("text"), Tar(File("bin/sh", ""))} {
		if _, _, err := unpack(t, WriteFile(t, "x", data), image.Options{}); !errors.Is(err, image.ErrFormat) {
			t.Errorf("got the error %v for %.10q, want %v", err, data, image.ErrFormat)
		}
	}
}

// A change of any blob is detected, also if the blob remains well-formed.
func TestDigests(t *testing.T) {
	for format, build := range map[string]func(...Image) []Member{"docker": Docker, "oci": OCI} {
		forged := sample("forged")
		others := build(forged)
		for i, m := range build(sample("one")) {
			if !strings.Contains(m.Name, "/") && len(m.Name) < 64 {
				continue // no digest covers the index
			}
			members := build(sample("one"))
			members[i].Content = others[i].Content
			if _, _, err := unpack(t, WriteDir(t, members), image.Options{}); !errors.Is(err, image.ErrCorrupt) {
				t.Errorf("%s, file %d: got the error %v, want %v", format, i, err, image.ErrCorrupt)
			}
		}
	}
}

// squashfs returns a file that testdata/squashfs.sh has created.
func squashfs(t testing.TB, method string) []byte {
	data, err := os.ReadFile("testdata/" + method + ".sqfs")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestSIF(t *testing.T) {
	want := files{
		".singularity.d":             "755/",
		".singularity.d/runscript":   "644 run\n",
		".singularity.d/env":         "755/",
		".singularity.d/env/10-a.sh": "644 ",
		".singularity.d/env/90-b.sh": "644 ",
		".singularity.d/env/notes":   "644 ",
		"blocks":                     "755 " + Digest(bytes.Repeat([]byte("block\n"), 2000)[:10000]),
		"sparse":                     "644 " + Digest(append(make([]byte, 20000), "end\n"...)),
		"first":                      "644 linked\n",
		"second":                     "644 linked\n",
		"link":                       "-> /first",
		"empty":                      "755/",
		"many":                       "755/",
	}
	for i := 1; i <= 300; i++ {
		want[fmt.Sprint("many/", i)] = fmt.Sprintln("644", i)
	}
	for _, method := range []string{"gzip", "zstd"} {
		t.Run(method, func(t *testing.T) {
			root, config, err := unpack(t, WriteFile(t, "x", SIF(squashfs(t, method))), image.Options{Arch: "amd64"})
			if err != nil {
				t.Fatal(err)
			}
			wantFiles(t, root, want)
			wantTimesAndLink(t, root, "many", "first", "second")
			scripts := image.Config{
				Entrypoint: []string{"/.singularity.d/runscript"},
				EnvScripts: []string{"/.singularity.d/env/10-a.sh", "/.singularity.d/env/90-b.sh"},
			}
			if diff := cmp.Diff(scripts, config); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
		})
	}
}

func TestUnusableSIF(t *testing.T) {
	const fileSystem, role = 4096 + 201, 4096 + 205
	good := SIF(squashfs(t, "gzip"))
	changed := func(at int, b byte) []byte {
		data := slices.Clone(good)
		data[at] = b
		return data
	}
	for _, c := range []struct {
		name string
		data []byte
		want error
	}{
		{"xz", SIF(squashfs(t, "xz")), image.ErrFormat},
		{"ext3", changed(fileSystem, 2), image.ErrFormat},
		{"encrypted", changed(fileSystem, 5), image.ErrFormat},
		{"overlay", changed(role, 4), image.ErrFormat},
		{"truncated", good[:len(good)-1], image.ErrCorrupt},
		{"damaged", changed(8192+120, 0xff), image.ErrCorrupt},
	} {
		if _, _, err := unpack(t, WriteFile(t, "x", c.data), image.Options{Arch: "amd64"}); !errors.Is(err, c.want) {
			t.Errorf("%s: got the error %v, want %v", c.name, err, c.want)
		}
	}
	_, _, err := unpack(t, WriteFile(t, "x", good), image.Options{Arch: "arm64"})
	if _, ok := errors.AsType[*image.PlatformError](err); !ok {
		t.Errorf("got the error %v for another platform", err)
	}
}

func FuzzLayer(f *testing.F) {
	f.Add(Tar(Dir("d", 0o555), Symlink("l", "../d"), File("l/f", "x"), Link("h", "d/f"), File("d/.wh..wh..opq", "")))
	f.Fuzz(func(t *testing.T, layer []byte) { _, _ = unpackLayers(t, layer) })
}

func FuzzSquashFS(f *testing.F) {
	f.Add(squashfs(f, "plain"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _, _ = unpack(t, WriteFile(t, "x", SIF(data)), image.Options{Arch: "amd64"})
	})
}

func FuzzOpen(f *testing.F) {
	f.Add(Tar(Docker(sample("one"))...))
	f.Add(Tar(OCI(sample("one"))...))
	f.Add(SIF(squashfs(f, "plain")))
	f.Fuzz(func(t *testing.T, data []byte) { _, _, _ = unpack(t, WriteFile(t, "x", data), image.Options{}) })
}
