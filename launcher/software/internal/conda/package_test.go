package conda

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestComplete(t *testing.T) {
	for _, tt := range []struct {
		in   Package
		want string // name, version, build and URL; empty if the package is invalid
	}{
		{Package{URL: "https://u:p@host/t/tk-1/c/noarch/r-data.table-1.2-r44_0.conda"}, "r-data.table 1.2 r44_0 https://host/c/noarch/r-data.table-1.2-r44_0.conda"},
		{Package{URL: "https://host/c/linux-64/x264-1%21164-h1_2.tar.bz2"}, "x264 1!164 h1_2 https://host/c/linux-64/x264-1%21164-h1_2.tar.bz2"},
		{Package{URL: "file:///home/t/c/noarch/a-1-0.conda"}, "a 1 0 file:///home/t/c/noarch/a-1-0.conda"},
		{Package{Path: "/out/a-1-0.conda"}, "a 1 0 "},
		{Package{URL: "https://host/a-1-py3-none-any.whl"}, ""},
		{Package{Name: "a"}, ""},
	} {
		got := ""
		if p, ok := tt.in.Complete(); ok {
			got = strings.Join([]string{p.Name, p.Version, p.Build, p.URL}, " ")
		}
		if got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.in, got, tt.want)
		}
	}
}

func TestGlibcNeeded(t *testing.T) {
	minor, name := GlibcNeeded([]Package{
		{Name: "a", Depends: []string{"__glibc >=2.17,<3.0.a0", "python >=2.99"}},
		{Name: "b", Constrains: []string{"__glibc>=2.34"}},
		{Name: "c", Depends: []string{"__glibc <3,>=2.28"}},
	})
	if minor != 34 || name != "b" {
		t.Errorf("got 2.%d for %s, want 2.34 for b", minor, name)
	}
}

func TestInstallOrder(t *testing.T) {
	var got []string
	for _, p := range InstallOrder([]Package{
		{Name: "numpy", Depends: []string{"python >=3", "__glibc"}},
		{Name: "pip", Depends: []string{"python"}},
		{Name: "python", Depends: []string{"pip", "zlib 1.*"}},
		{Name: "zlib"},
	}) {
		got = append(got, p.Name)
	}
	if diff := cmp.Diff([]string{"pip", "zlib", "python", "numpy"}, got); diff != "" {
		t.Error(diff)
	}
}

func TestCheckSpec(t *testing.T) {
	for _, spec := range []string{
		"r-data.table", "_openmp_mutex", "numpy>=1.26,<2", "numpy >=1, <2", "python 3.12.*", "python=3.13=*_cp313", "bioconda::samtools",
		"conda-forge/label/dev::a", "https://host/channel::a", "a[version='>=1',build=py*]",
	} {
		if err := CheckSpec(spec); err != nil {
			t.Errorf("%q: %v", spec, err)
		}
	}
	for _, spec := range []string{
		"", " ", "-c", "--file=x", "-c::a", "a,b", "a>=1,b", "a,", "numpy scipy", "a\nb", ">=2", "bioconda::", "environment.yml", "./a-1-0.conda",
		"https://host/t/SECRET/channel::a", "https://user:SECRET@host/channel::a",
	} {
		if err := CheckSpec(spec); err == nil || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: got %v, want an error without credentials", spec, err)
		}
	}
}
