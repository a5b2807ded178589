package python

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

func TestFit(t *testing.T) {
	t.Parallel()
	const host, old, alpine, arm, mac, windows = "manylinux_2_36_x86_64", "manylinux_2_17_x86_64", "musllinux_1_2_x86_64", "manylinux_2_36_aarch64", "macosx_14_0_arm64", "win_amd64"
	for _, c := range []struct {
		on    string
		minor int
		want  string // the best of the wheels below; empty if none fits
	}{
		{host, 12, "n-1-cp312-cp312-manylinux_2_27_x86_64.manylinux_2_28_x86_64.whl"},
		{old, 12, "n-1-cp312-cp312-manylinux_2_17_x86_64.manylinux2014_x86_64.whl"},
		{alpine, 12, "n-1-cp312-cp312-musllinux_1_2_x86_64.whl"},
		{arm, 12, ""},
		{mac, 12, "n-1-cp312-cp312-macosx_11_0_universal2.whl"},
		{windows, 12, "n-1-cp312-cp312-win_amd64.whl"},
		{host, 11, "n-1-cp39-abi3-manylinux2014_x86_64.whl"},
		{host, 8, ""},
	} {
		wheels := []cache.File{
			{URL: "https://example.org/n-1-cp312-cp312-manylinux_2_17_x86_64.manylinux2014_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-manylinux_2_27_x86_64.manylinux_2_28_x86_64.whl#sha256=1"},
			{URL: "https://example.org/n-1-cp312-cp312t-manylinux_2_28_x86_64.whl"},
			{URL: "https://example.org/n-1-cp39-abi3-manylinux2014_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-musllinux_1_2_x86_64.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-macosx_11_0_universal2.whl"},
			{URL: "https://example.org/n-1-cp312-cp312-win_amd64.whl"},
		}
		p, err := platform.Parse(c.on)
		if err != nil {
			t.Fatal(err)
		}
		got, ok := best(wheels, p, c.minor)
		if !ok {
			got = cache.File{Name: "-"}
		}
		if name := got.FileName(); name != c.want && (ok || c.want != "") {
			t.Errorf("Python 3.%d on %s: got %s, want %q", c.minor, c.on, name, c.want)
		}
	}
	for _, pure := range []string{"n-1-py3-none-any.whl", "n-1-py2.py3-none-any.whl", "n-1-1-py310-none-any.whl"} {
		p, _ := platform.Parse(host)
		if fit(pure, p, 12) == 0 {
			t.Errorf("fit(%s) = 0, want a positive score", pure)
		}
	}
}
func TestSupportedPython(t *testing.T) {
	for versions, want := range map[string]string{
		"":             "3.11",
		"*":            "3.11",
		"^3.9":         "3.11",
		">=3.12,<4.0":  "3.12",
		">=3.8,<3.11":  "3.10",
		"<=3.10":       "3.10",
		"~3.9":         "3.9",
		"3.13.*":       "3.13",
		"==3.10":       "3.10",
		"~2.7 || ^3.6": "3.11",
	} {
		if got := supportedPython("3.11", versions); got != want {
			t.Errorf("supportedPython(3.11, %q) = %s, want %s", versions, got, want)
		}
	}
}
func TestReferencesIn(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       []Reference
	}{
		{"r.txt", "six\n-r a.txt\n-e .[dev]\nw/b.whl ; os_name == 'posix'\nc[x] @ file:///c\n-i https://host/simple", []Reference{{"a.txt", false}, {".", true}, {"w/b.whl", false}, {filepath.FromSlash("/c"), false}}},
		{"uv.lock", `source = { editable = "a" }` + "\n" + `source = { path = "b.whl" }` + "\n" + `{ url = "https://host/c.whl" }`, []Reference{{"a", true}, {"b.whl", false}}},
		{"Pipfile.lock", `"a": {"path": "./a"}, "b": {"file": "b.whl"}`, []Reference{{"./a", false}, {"b.whl", false}}},
		{"poetry.lock", `files = [{file = "a.whl"}]` + "\n" + `url = "../b"`, []Reference{{"../b", false}}},
		{"pylock.toml", `directory = { path = "../a", editable = true }`, []Reference{{"../a", true}}},
	} {
		if diff := cmp.Diff(c.want, referencesIn(c.name, c.text)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.text, diff)
		}
	}
}

func TestImportsOf(t *testing.T) {
	const code = "import a.b as c, d\nfrom e.f import g\nfrom . import h\ntry: import i\n# import j\npython3 -m k.l"
	if got, want := importsOf(code), strings.Fields("a d e i k"); !slices.Equal(got, want) {
		t.Errorf("importsOf(%q) = %q, want %q", code, got, want)
	}
}

// A host reports its own platform, so the check must end quickly for any version of glibc.
func TestCheckCompiledGlibc(t *testing.T) {
	const wheel = "a-1-py3-none-manylinux_2_28_x86_64.manylinux_2_24_x86_64.whl"
	for minor, unfit := range map[int]bool{24: false, 23: true, math.MinInt: true} {
		s := (&Preparer{Plan: &source.Plan{Host: platform.Platform{Family: "manylinux", Major: 2, Minor: minor, Machine: "x86_64"}}}).newWheelSet("3.12")
		if err := s.checkCompiled(wheel); err != nil || (s.Set.Unfit != "") != unfit {
			t.Errorf("glibc 2.%d: got the error %v and the reason %q, want unfit = %v", minor, err, s.Set.Unfit, unfit)
		}
	}
}
func TestReadUVRun(t *testing.T) {
	for line, want := range map[string]uvRun{
		"uv -q run --extra a --with=b[x,y]>=1,<2,c -p 3.13 x.py --group g": {Is: true, Program: "x.py", Python: "3.13", Resolve: []string{"-p", "3.13"}, Select: []string{"--extra=a"}, With: []string{"b[x,y]>=1,<2", "c"}},
		"uvx ruff@1.0 check":               {Is: true, Tool: true, Program: "ruff@1.0", With: []string{"ruff==1.0"}},
		"uv tool run --from a b":           {Is: true, Tool: true, Program: "b", With: []string{"a"}},
		"uv run --project a --frozen -U x": {Is: true, Program: "x", Dir: "a", Modes: []string{"--frozen"}, Resolve: []string{"-U"}},
		"uv tool list":                     {},
		"python3 run --with other":         {},
	} {
		if diff := cmp.Diff(want, readUVCall(command.Call{Words: strings.Fields(line), Dirs: []string{""}})); diff != "" {
			t.Errorf("%s (-want +got):\n%s", line, diff)
		}
	}
}

func TestUVInAScript(t *testing.T) {
	const line = `echo uvx no; uv sync; srun uv run --with a x; uv run --extra "$X" --with b y`
	dir := t.TempDir()
	o, err := NewFinder(source.NewQuery(source.Options{Calls: command.Literal(dir, []string{"sh", "-c", line}, true).Calls(), Getenv: func(string) string { return "" }}))

	if diff := cmp.Diff(uvRun{Is: true, Program: "x", With: []string{"a", "b"}, Dir: dir}, o.uv); err != nil || diff != "" {
		t.Errorf("error %v (-want +got):\n%s", err, diff)
	}
}
