package main

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// distribution is the name of the Python package.
const distribution = "zorilla_grid"

// wheelTags maps each platform to its wheel platform tags. The program is statically linked, so one file
// works with both glibc and musl.
var wheelTags = map[string]string{
	"linux/amd64":   "manylinux2014_x86_64.musllinux_1_1_x86_64",
	"linux/arm64":   "manylinux2014_aarch64.musllinux_1_1_aarch64",
	"darwin/amd64":  "macosx_12_0_x86_64",
	"darwin/arm64":  "macosx_12_0_arm64",
	"windows/amd64": "win_amd64",
}

// writeWheel packs c into dir as a Python package, in the binary distribution format of the Python
// packaging specifications. The package installs the zorilla command, the zorilla-grid command (the name
// that uvx searches for), and the Python module that provides the pool.
func writeWheel(dir string, c contents) (name string, err error) {
	tag, ok := wheelTags[c.platform]
	if !ok {
		return "", fmt.Errorf("wheels for %s are not supported", c.platform)
	}
	readme, err := os.ReadFile("README.md")
	if err != nil {
		return "", err
	}

	version := pythonVersion(c.version)
	var tags strings.Builder
	for t := range strings.SplitSeq(tag, ".") {
		fmt.Fprintf(&tags, "Tag: py3-none-%s\n", t)
	}
	base := distribution + "-" + version
	info := base + ".dist-info/"

	metadata := []file{
		{info + "METADATA", 0o644, fmt.Appendf(nil, `Metadata-Version: 2.4
Name: zorilla-grid
Version: %s
Summary: The command that works in your directory runs on every machine you can log in to
License-Expression: Apache-2.0
License-File: LICENSE
License-File: THIRD-PARTY-LICENSES
Requires-Python: >=3.8
Requires-Dist: cloudpickle>=2
Description-Content-Type: text/markdown

%s`, version, readme)},
		{info + "WHEEL", 0o644, []byte("Wheel-Version: 1.0\nGenerator: zorilla\nRoot-Is-Purelib: false\n" + tags.String())},
		{info + "entry_points.txt", 0o644, []byte("[console_scripts]\nzorilla-grid = " + distribution + ".__main__:main\n")},
	}

	paths, _ := filepath.Glob("launcher/python/" + distribution + "/*.py")
	modules, err := readFiles(0o644, paths...)
	if err != nil {
		return "", err
	}
	files := slices.Concat(
		below(distribution, modules),
		below(base+".data/scripts", c.programs),
		below(base+".data/data/share", c.shared),
		below(info+"licenses", c.licenses),
		metadata)
	files = append(files, recordOf(info+"RECORD", files))

	name = base + "-py3-none-" + tag + ".whl"
	return name, create(filepath.Join(dir, name), func(w io.Writer) error { return writeZip(w, files, c.committed) })
}

// recordOf returns the file with the given name that lists the files of a wheel, including itself.
func recordOf(name string, files []file) file {
	var text []byte
	for _, f := range files {
		sum := sha256.Sum256(f.data)
		text = fmt.Appendf(text, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.data))
	}
	return file{name, 0o644, fmt.Appendf(text, "%s,,\n", name)}
}

// goVersion matches a Go module version: a tag, or the pseudo-version of a commit after a tag.
var goVersion = regexp.MustCompile(`^v(\d+\.\d+\.\d+)(?:-(?:(alpha|beta|rc)\.?(\d+)|(?:0\.|.*\.0\.)?(\d{14})-[0-9a-f]{12}))?(?:\+.*)?$`)

// pythonVersion converts a Go module version to the format of Python packages.
func pythonVersion(v string) string {
	m := goVersion.FindStringSubmatch(v)
	switch {
	case m == nil:
		return "0.0.0.dev0"
	case m[2] != "":
		return m[1] + map[string]string{"alpha": "a", "beta": "b", "rc": "rc"}[m[2]] + m[3]
	case m[4] != "":
		return m[1] + ".dev" + m[4]
	}
	return m[1]
}
