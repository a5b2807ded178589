package condafile_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/condafile"
)

const environmentFile = `name: lab
channels: [conda-forge, nodefaults]
dependencies:
  - python=3.12  # [1]
  - bioconda::samtools >=1.20
  - mkl  # [x86_64 and not osx]
  - sel(osx): appnope
  - pip:
      - -r requirements.txt
      - Torch==2.4  # [linux or win]
variables:
  THREADS: 4
`

func TestParseEnvironment(t *testing.T) {
	for platform, want := range map[string]condafile.Environment{
		"linux-64":  {Specs: []string{"python=3.12", "bioconda::samtools >=1.20", "mkl"}, Pip: []string{"-r requirements.txt", "Torch==2.4"}},
		"osx-arm64": {Specs: []string{"python=3.12", "bioconda::samtools >=1.20", "appnope"}, Pip: []string{"-r requirements.txt"}},
	} {
		want.Channels = []string{"conda-forge", "nodefaults"}
		want.Variables = map[string]string{"THREADS": "4"}
		got, err := condafile.ParseEnvironment([]byte(environmentFile), platform)
		if diff := cmp.Diff(&want, got); err != nil || diff != "" {
			t.Errorf("%s: error %v, difference (-want +got):\n%s", platform, err, diff)
		}
	}
}

func TestParseEnvironmentErrors(t *testing.T) {
	for text, want := range map[string]string{
		"dependencies:\n  - a\n - b\n":         "line 3",
		"name: a\ndependencies: numpy\n":       "line 2",
		"dependencies:\n  - a\n  - npm: [b]\n": "line 3",
		"dependencies:\n  - pip: six\n":        "line 2",
		"dependencies:\n  - [a]\n":             "line 2",
		"dependencies:\n  - sel(beos): a\n":    "beos",
	} {
		if _, err := condafile.ParseEnvironment([]byte(text), "linux-64"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
	if _, err := condafile.ParseEnvironment([]byte("region: eu\n"), ""); !errors.Is(err, condafile.ErrNoDependencies) {
		t.Errorf("another tool's file: got %v", err)
	}
}

const (
	toolURL  = "https://example.org/c/linux-64/my-tool-1.0-h1_0.conda"
	dataURL  = "https://example.org/c/noarch/data-1%212-0.tar.bz2"
	wheelURL = "https://example.org/six-1.17.0-py3-none-any.whl"
	md5      = "0123456789abcdef0123456789abcdef"
)

func tool(change func(*condafile.Package)) condafile.Package {
	p := condafile.Package{Name: "my-tool", Version: "1.0", Build: "h1_0", Subdir: "linux-64", Location: toolURL}
	change(&p)
	return p
}

func checkLock(t *testing.T, got condafile.Lock, err error, want condafile.Lock) {
	t.Helper()
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("error %v, difference (-want +got):\n%s", err, diff)
	}
}

func TestParseExplicit(t *testing.T) {
	data := condafile.Package{Name: "data", Version: "1!2", Build: "0", Subdir: "noarch", Location: dataURL, SHA256: "ab"}
	text := "# platform: linux-64\r\n@EXPLICIT\r\n" + dataURL + "#sha256:ab\r\n"
	got, err := condafile.ParseExplicit([]byte(text))
	checkLock(t, got, err, condafile.Lock{condafile.NoArch: {data}})

	text += toolURL + "#" + md5 + "\n# pip six @ " + wheelURL + "#sha256=cd\n# pip own @ git+ssh://git@example.org/own.git@ef#subdirectory=py\n"
	got, err = condafile.ParseExplicit([]byte(text))
	checkLock(t, got, err, condafile.Lock{"linux-64": {
		data,
		tool(func(p *condafile.Package) { p.MD5 = md5 }),
		{Kind: condafile.PyPI, Name: "six", Location: wheelURL, SHA256: "cd"},
		{Kind: condafile.PyPI, Name: "own", Location: "git+ssh://git@example.org/own.git?subdirectory=py#ef"},
	}})

	if !condafile.IsExplicit([]byte(text)) || condafile.IsExplicit([]byte("numpy # @EXPLICIT\n")) {
		t.Error("IsExplicit misjudges a file")
	}
	_, err = condafile.ParseExplicit([]byte("@EXPLICIT\nhttps://example.org/t/s3cret/c/index.html\n"))
	if err == nil || !strings.Contains(err.Error(), "index.html") || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v, want an error with the file's name and without the token", err)
	}
}

func TestParseCondaLock(t *testing.T) {
	got, err := condafile.ParseCondaLock([]byte(`version: 1
metadata: {platforms: [linux-64, osx-64]}
package:
- {name: my-tool, manager: conda, platform: linux-64, category: main, url: ` + toolURL + `, hash: {sha256: ab}, dependencies: {__glibc: '>=2.28', zlib: ''}}
- {name: my-tool, manager: conda, platform: linux-64, category: dev, url: ` + toolURL + `}
- {name: data, manager: conda, platform: linux-64, category: docs, url: '` + dataURL + `'}
- {name: six, version: 1.10, manager: pip, platform: linux-64, category: dev, url: ` + wheelURL + `, hash: {sha256: cd}}
`))
	checkLock(t, got, err, condafile.Lock{"osx-64": nil, "linux-64": {
		tool(func(p *condafile.Package) {
			p.SHA256 = "ab"
			p.Depends = []string{"__glibc >=2.28", "zlib"}
		}),
		{Kind: condafile.PyPI, Name: "six", Version: "1.10", Location: wheelURL, SHA256: "cd"},
	}})
	if _, err := condafile.ParseCondaLock([]byte("version: 27")); err == nil || !strings.Contains(err.Error(), "27") {
		t.Errorf("got %v, want an error with the version", err)
	}
}

func TestParsePixiLock(t *testing.T) {
	locked := tool(func(p *condafile.Package) {
		p.SHA256 = "ab"
		p.Size = 7
	})
	for name, c := range map[string]struct {
		text, variant string
		want          []condafile.Package
	}{
		"version 5": {
			text: `version: 5
environments: {default: {packages: {linux-64: [{conda: ` + toolURL + `}, {pypi: .}]}}}
packages: [{kind: conda, url: ` + toolURL + `, sha256: ab, size: 7}, {kind: pypi, name: own, path: .}]`,
			want: []condafile.Package{locked, {Kind: condafile.PyPI, Name: "own", Location: "."}},
		},
		"version 6": {
			text: `version: 6
environments: {default: {packages: {linux-64: [{conda: .}, {pypi: direct+` + wheelURL + `}]}}}
packages: [{conda: ., name: own}, {pypi: direct+` + wheelURL + `, name: six}]`,
			want: []condafile.Package{{Kind: condafile.CondaSource, Name: "own"}, {Kind: condafile.PyPI, Name: "six", Location: wheelURL}},
		},
		"version 7 with variants": {
			text: `version: 7
platforms: [{name: osx-64}, {name: gpu, subdir: linux-64}, {name: cpu, subdir: linux-64}]
environments: {default: {packages: {cpu: [], gpu: [{conda: ` + toolURL + `}, {conda_source: 'own[3a] @ .'}]}}}
packages: [{conda: ` + toolURL + `, sha256: ab, size: 7}]`,
			variant: "gpu",
			want:    []condafile.Package{locked, {Kind: condafile.CondaSource, Name: "own"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			locks, variants, err := condafile.ParsePixiLock([]byte(c.text))
			checkLock(t, locks["default"], err, condafile.Lock{"linux-64": c.want})
			if variants["default"] != c.variant {
				t.Errorf("got the variant %q, want %q", variants["default"], c.variant)
			}
		})
	}
}

func TestExplicitArchiveOutsideChannel(t *testing.T) {
	for header, want := range map[string]string{"": condafile.NoArch, "# platform: linux-64\n": "linux-64"} {
		got, err := condafile.ParseExplicit([]byte(header + "@EXPLICIT\n/Downloads/tool-1-0.conda\n"))
		if err != nil || len(got[want]) != 1 {
			t.Errorf("%q: got %v, %v; want a package for %s", header, got, err, want)
		}
	}
}

func TestEmptyPixiEnvironment(t *testing.T) {
	locks, _, err := condafile.ParsePixiLock([]byte("version: 6\nenvironments: {default: {packages: {}}}"))
	checkLock(t, locks["default"], err, condafile.Lock{condafile.NoArch: nil})
}
