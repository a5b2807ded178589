package install

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// libraries are where the C library of a Linux host may be.
var libraries = []string{"/lib/*-linux-gnu/libc.so.6", "/lib64/libc.so.6", "/usr/lib64/libc.so.6", "/usr/lib/libc.so.6", "/lib/libc.so.6"}

// glibcVersion finds the version in the file of glibc, which has a line such as
// "GNU C Library (Debian GLIBC 2.36-9) stable release version 2.36."
func glibcVersion(file []byte) (major, minor int, ok bool) {
	for _, rest := range bytes.Split(file, []byte("GNU C Library "))[1:] {
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		_, version, _ := bytes.Cut(line, []byte("version "))
		if _, err := fmt.Sscanf(string(version), "%d.%d", &major, &minor); err == nil {
			return major, minor, true
		}
	}
	return 0, 0, false
}

// machines are the names of processors in those of platforms.
var machines = map[string]string{"amd64": "x86_64", "arm64": "aarch64", "386": "i686"}

// Platform returns what this host can run, as the names of wheels have it: such as
// "manylinux_2_36_x86_64" where the C library is glibc 2.36.
func Platform() string {
	machine := machines[runtime.GOARCH]
	if machine == "" {
		machine = runtime.GOARCH
	}
	switch runtime.GOOS {
	case "darwin":
		if runtime.GOARCH == "arm64" {
			machine = "arm64"
		}
		return "macosx_14_0_" + machine
	case "windows":
		return "win_" + runtime.GOARCH
	}
	for _, pattern := range libraries {
		found, _ := filepath.Glob(pattern)
		for _, path := range found {
			data, err := os.ReadFile(path)
			if major, minor, ok := glibcVersion(data); err == nil && ok {
				return fmt.Sprintf("manylinux_%d_%d_%s", major, minor, machine)
			}
		}
	}
	if found, _ := filepath.Glob("/lib/ld-musl-*.so.1"); len(found) > 0 {
		return "musllinux_1_2_" + machine
	}
	return "manylinux_2_17_" + machine // what most wheels are made for
}
