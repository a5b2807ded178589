//go:build linux

package native

import (
	"encoding/binary"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestResolve(t *testing.T) {
	for name, c := range map[string]struct {
		rpath, runPath, libraryPath string
		want                        string // the paths of the libraries; an own library has a "*"
	}{
		"system":                       {want: "/system/liba.so /system/libb.so"},
		"LD_LIBRARY_PATH":              {libraryPath: "/x", want: "/x/liba.so* /x/libb.so*"},
		"relative LD_LIBRARY_PATH":     {libraryPath: "lib", want: "/project/lib/liba.so* /project/lib/libb.so*"},
		"RPATH is first and inherited": {rpath: "$ORIGIN/lib", libraryPath: "/x", want: "/project/lib/liba.so* /project/lib/libb.so*"},
		"RUNPATH is second":            {runPath: "$ORIGIN/lib", libraryPath: "/x", want: "/x/liba.so* /x/libb.so*"},
		"RUNPATH is not inherited":     {runPath: "$ORIGIN/lib", want: "/project/lib/liba.so* /system/libb.so"},
		"other processor":              {libraryPath: "/arm", want: "/system/liba.so /system/libb.so"},
	} {
		t.Run(name, func(t *testing.T) {
			l := &Loader{Dir: "/project", LibraryPath: strings.Fields(c.libraryPath), SystemDirs: []string{"/system"}, files: make(map[string]*File)}
			for _, dir := range []string{"/system", "/x", "/project/lib", "/arm"} {
				for _, name := range []string{"liba.so", "libb.so", "libc.so.6", "libcuda.so.1", "libmpi.so.40"} {
					f := &File{Binary: describe("", "libb.so"), Path: dir + "/" + name}
					if dir == "/arm" {
						f.Machine = "arm64"
					}
					l.files[f.Path] = f
				}
			}
			sim := &File{Binary: describe("sim", "liba.so", "libc.so.6", "libcuda.so.1", "libmpi.so.40", "libabsent.so"), Path: "/project/sim"}
			sim.RPath = strings.Fields(c.rpath)
			sim.RunPath = strings.Fields(c.runPath)
			var got []string
			for _, f := range l.Resolve([]*File{sim}).Libraries {
				got = append(got, f.Path+map[bool]string{true: "*"}[f.Own])
			}
			if d := cmp.Diff(strings.Fields(c.want), got); d != "" {
				t.Errorf("libraries (-want +got):\n%s", d)
			}
		})
	}
}

func TestBelongsToHost(t *testing.T) {
	for want, names := range map[bool]string{
		true:  "ld-linux-x86-64.so.2 libc.so.6 libm.so.6 libpthread.so.0 libnss_sss.so.2 libcuda.so.1 libnvidia-ml.so.1 libhsa-runtime64.so.1 libmpi_mpifh.so.40 libfabric.so.1",
		false: "libcrypt.so.1 libmd.so.0 libcudart.so.12 libcublas.so.12 libmpfr.so.6 libgomp.so.1 libstdc++.so.6 libldap.so.2",
	} {
		for _, name := range strings.Fields(names) {
			if belongsToHost(name) != want {
				t.Errorf("belongsToHost(%q) = %v", name, !want)
			}
		}
	}
}

// The shell of this machine is read correctly, and its C library is found through ld.so.cache alone.
func TestReadSystemProgram(t *testing.T) {
	sh, err := Read("/bin/sh")
	if err != nil {
		t.Fatal(err)
	}
	l := NewLoader("/", "")
	if _, err := os.Stat(l.Cache); err != nil || !strings.Contains(sh.Loader, "ld-linux") {
		t.Skip("the shell does not use glibc")
	}
	l.SystemDirs = nil
	libc := l.find(l.scopeOf(&sh.Binary, "/bin"), "libc.so.6")
	if libc == nil {
		t.Fatal("libc.so.6 was not found")
	}
	needs := Glibc(&sh.Binary)
	has := newestGlibc(libc.Defines)
	if needs == 0 || needs > has {
		t.Errorf("the shell needs glibc 2.%d, and this machine has 2.%d", needs, has)
	}
}

func TestNeededLevel(t *testing.T) {
	note := func(words ...uint32) []byte {
		data, _ := binary.Append(nil, binary.LittleEndian, append([]uint32{4, 32, 5, 0x554e47}, words...))
		return data
	}
	for name, c := range map[string]struct {
		note []byte
		want uint8
	}{
		"baseline":               {note(0xc0008002, 4, 1, 0), 1},
		"after another property": {note(0xc0000002, 4, 3, 0, 0xc0008002, 4, 7, 0), 3},
		"used but not needed":    {note(0xc0010002, 4, 15, 0), 0},
		"invalid size":           {note(0xc0000002, 0xffffffff, 3, 0), 0},
		"truncated":              {note()[:10], 0},
	} {
		if got := neededLevel(c.note); got != c.want {
			t.Errorf("%s: got level %d, want %d", name, got, c.want)
		}
	}
}

func TestReadFeatures(t *testing.T) {
	got := readFeatures(strings.NewReader("processor\t: 0\nflags\t\t: fpu avx2 hypervisor bmi2\nflags : avx512f\n"))
	if want := []string{"avx2", "bmi2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
