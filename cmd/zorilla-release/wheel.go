package main

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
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

// writeWheel packs the programs into dir as a Python package, in the binary distribution format of the Python
// packaging specifications. The package installs the zorilla command, the zorilla-grid command (the name
// that uvx searches for), and the Python module that provides the pool.
func writeWheel(dir string, p programs) (name string, err error) {
	tag, ok := wheelTags[p.platform]
	if !ok {
		return "", fmt.Errorf("wheels for %s are not supported", p.platform)
	}
	readme, err := os.ReadFile("README.md")
	if err != nil {
		return "", err
	}

	version := pythonVersion(p.version)
	var tags strings.Builder
	for t := range strings.SplitSeq(tag, ".") {
		fmt.Fprintf(&tags, "Tag: py3-none-%s\n", t)
	}
	base := distribution + "-" + version
	info := base + ".dist-info/"

	type file struct {
		name string
		mode int64
		data []byte
	}
	files := []file{
		{info + "METADATA", 0o644, fmt.Appendf(nil, `Metadata-Version: 2.4
Name: zorilla-grid
Version: %s
Summary: The command that works in your directory runs on every machine you can log in to
License-Expression: Apache-2.0
Requires-Python: >=3.8
Requires-Dist: cloudpickle>=2
Description-Content-Type: text/markdown

%s`, version, readme)},
		{info + "WHEEL", 0o644, []byte("Wheel-Version: 1.0\nGenerator: zorilla\nRoot-Is-Purelib: false\n" + tags.String())},
		{info + "entry_points.txt", 0o644, []byte("[console_scripts]\nzorilla-grid = " + distribution + ".__main__:main\n")},
	}

	modules, _ := filepath.Glob("launcher/python/" + distribution + "/*.py")
	for _, path := range modules {
		data, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		files = append(files, file{distribution + "/" + filepath.Base(path), 0o644, data})
	}
	for _, path := range p.paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		files = append(files, file{base + ".data/scripts/" + filepath.Base(path), 0o755, data})
	}

	name = base + "-py3-none-" + tag + ".whl"
	return name, create(filepath.Join(dir, name), func(w io.Writer) error {
		z := zip.NewWriter(w)
		var record strings.Builder
		for _, f := range files {
			if err := addToZip(z, f.name, f.mode, f.data); err != nil {
				return err
			}
			sum := sha256.Sum256(f.data)
			fmt.Fprintf(&record, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.data))
		}

		fmt.Fprintf(&record, "%sRECORD,,\n", info)
		if err := addToZip(z, info+"RECORD", 0o644, []byte(record.String())); err != nil {
			return err
		}
		return z.Close()
	})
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
