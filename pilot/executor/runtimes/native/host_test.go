//go:build linux

package native

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// describe returns a binary with imports of the form NAME or NAME@VERSION.
func describe(name string, imports ...string) wire.Binary {
	b := wire.Binary{Name: name, Machine: "amd64"}
	for _, text := range imports {
		parts := strings.Split(text, "@")
		b.Imports = append(b.Imports, wire.Import{Name: parts[0], Versions: parts[1:]})
	}
	return b
}

// oldHost returns a host with glibc 2.17 and a processor of level x86-64-v2.
func oldHost() *Host {
	file := func(path string, defines []string, imports ...string) *File {
		return &File{Binary: describe("", imports...), Path: path, Defines: defines}
	}
	l := &Loader{SystemDirs: []string{"/host"}, files: make(map[string]*File)}
	for _, f := range []*File{
		file("/host/libc.so.6", []string{"GLIBC_2.2.5", "GLIBC_2.17"}),
		file("/host/libstdc++.so.6", []string{"GLIBCXX_3.4.19"}),
		file("/host/liblapack.so.3", nil, "libblas.so.3", "libprivate.so"),
		file("/host/libblas.so.3", nil),
		file("/stale/libblas.so.3", nil),
		file("/conda/libmpi.so.12", nil),
	} {
		l.files[f.Path] = f
	}
	return &Host{Loader: l, Machine: "amd64", PackageDir: "/conda", Features: func() []string { return featuresOfLevel(2) }}
}

func TestCheck(t *testing.T) {
	blas := describe("libblas.so.3")
	blas.Own = true
	libraries := []wire.Binary{
		blas,
		describe("libstdc++.so.6", "libgcc_s.so.1"),
		describe("libgcc_s.so.1", "libc.so.6@GLIBC_2.17"),
		describe("liblapack.so.3", "libgcc_s.so.1"),
		describe("libnew.so", "libc.so.6@GLIBC_2.34"),
	}
	for name, c := range map[string]struct {
		imports  string
		change   func(*wire.Needs, *wire.Binary)
		want     Verdict
		err      error
		mentions string
	}{
		"host has everything":     {imports: "libc.so.6@GLIBC_2.17 libstdc++.so.6@GLIBCXX_3.4.19"},
		"symbol version":          {imports: "libstdc++.so.6@GLIBCXX_3.4.30", want: Verdict{Lacks: []string{"libgcc_s.so.1", "libstdc++.so.6"}}},
		"own library":             {imports: "libblas.so.3", want: Verdict{Lacks: []string{"libblas.so.3"}}},
		"own behind the host's":   {imports: "liblapack.so.3", want: Verdict{Lacks: []string{"libblas.so.3"}}},
		"old glibc":               {imports: "libc.so.6@GLIBC_2.34", err: ErrGlibc, mentions: "2.34 2.17 -static"},
		"old glibc for a library": {imports: "libnew.so", err: ErrGlibc, mentions: "libnew.so sim 2.34"},
		"driver":                  {imports: "libcuda.so.1", err: ErrLibrary, mentions: "libcuda.so.1 --gpus"},
		"MPI":                     {imports: "libmpi.so.40", err: ErrLibrary, mentions: "libmpi.so.40 --with"},
		"MPI of a conda package":  {imports: "libmpi.so.12", want: Verdict{UsesPackages: true}},
		"MPI of a module":         {imports: "libmpi.so.40", change: func(n *wire.Needs, _ *wire.Binary) { n.Lenient = true }},
		"optional":                {imports: "libblas.so.3 libnew.so", change: func(_ *wire.Needs, p *wire.Binary) { p.Optional = true }},
		"no loader":               {change: func(_ *wire.Needs, p *wire.Binary) { p.Loader = "/none/ld.so" }, err: ErrGlibc, mentions: "/none/ld.so"},
		"architecture":            {change: func(_ *wire.Needs, p *wire.Binary) { p.Machine = "arm64" }, err: ErrProcessor, mentions: "arm64 amd64"},
		"level 2":                 {change: func(_ *wire.Needs, p *wire.Binary) { p.Level = 2 }},
		"level 3":                 {change: func(_ *wire.Needs, p *wire.Binary) { p.Level = 3 }, err: ErrProcessor, mentions: "v3 avx2"},
		"RPATH": {
			imports: "libblas.so.3",
			change:  func(_ *wire.Needs, p *wire.Binary) { p.RPath = []string{"/stale"} },
			want:    Verdict{Lacks: []string{"libblas.so.3"}, Shadows: []string{"/stale/libblas.so.3"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			needs := &wire.Needs{Programs: []wire.Binary{describe("sim", strings.Fields(c.imports)...)}, Libraries: libraries}
			if c.change != nil {
				c.change(needs, &needs.Programs[0])
			}
			got, err := oldHost().Check(needs)
			if !errors.Is(err, c.err) {
				t.Fatalf("got error %v, want %v", err, c.err)
			}
			for _, word := range strings.Fields(c.mentions) {
				if !strings.Contains(err.Error(), word) {
					t.Errorf("%q does not mention %s", err, word)
				}
			}
			if d := cmp.Diff(c.want, got, cmpopts.IgnoreFields(Verdict{}, "Dirs")); d != "" {
				t.Errorf("verdict (-want +got):\n%s", d)
			}
		})
	}
}

// A library that the program finds among the job's files is not sent again. A program that is not among those
// files is not checked.
func TestCheckJobFiles(t *testing.T) {
	h := oldHost()
	h.WorkDir = realPath(t.TempDir())
	if err := os.WriteFile(filepath.Join(h.WorkDir, "sim"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(h.WorkDir, "lib", "liba.so")
	h.files[path] = &File{Binary: describe(""), Path: path}
	sim := describe("sim", "liba.so")
	a := describe("liba.so", "libb.so")
	sim.RunPath = []string{"${ORIGIN}/lib"}
	a.Own = true
	got, err := h.Check(&wire.Needs{
		Programs:  []wire.Binary{sim, describe("absent", "libcuda.so.1")},
		Libraries: []wire.Binary{a, describe("libb.so")},
	})
	if d := cmp.Diff(Verdict{Lacks: []string{"libb.so"}, Dirs: []string{h.WorkDir}}, got); d != "" || err != nil {
		t.Errorf("error %v, verdict (-want +got):\n%s", err, d)
	}
}

// glibc 2.31 has no symbol version of its own.
func TestOldGlibcIsNamedByItsRelease(t *testing.T) {
	dir := t.TempDir()
	libc := &File{Binary: describe(""), Path: filepath.Join(dir, "libc.so.6"), Defines: []string{"GLIBC_2.30"}}
	if err := os.WriteFile(libc.Path, []byte("\x00GNU C Library (Debian GLIBC 2.31-13) stable release version 2.31.\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	host := oldHost()
	host.Loader = &Loader{SystemDirs: []string{dir}, files: map[string]*File{libc.Path: libc}}

	_, err := host.Check(&wire.Needs{Programs: []wire.Binary{describe("sim", "libc.so.6@GLIBC_2.34")}})
	if !errors.Is(err, ErrGlibc) || !strings.Contains(err.Error(), "2.31") {
		t.Errorf("got error %v, want one that names the release 2.31", err)
	}
}

// A host gets only the programs that it lacks and can run, with only the libraries that it lacks for those.
func TestCheckInstalled(t *testing.T) {
	needs := &wire.Needs{
		Installed: []wire.Installed{
			{Binary: describe("own", "libown.so")},
			{Binary: describe("sent", "libblas.so.3", "libhts.so", "libmpi.so.12")},
			{Binary: describe("new", "libnew.so", "libc.so.6@GLIBC_2.34")},
		},
		Libraries: []wire.Binary{describe("libown.so"), describe("libblas.so.3"), describe("libhts.so"), describe("libnew.so")},
	}
	v := oldHost().CheckInstalled(needs, func(name string) bool { return name == "own" })

	if got := strings.Join(v.Lacks, " "); got != "bin/sent libhts.so" || len(v.Sent) != 1 || !v.UsesPackages {
		t.Errorf("got %+v", v)
	}
	if len(v.Unfit) != 1 || !errors.Is(v.Unfit[0].Err, ErrGlibc) {
		t.Errorf("the unfit programs are %+v", v.Unfit)
	}
}
