package install

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// libraries lists glob patterns for the C library of a Linux host.
var libraries = []string{"/usr/lib/*-linux-gnu/libc.so.6", "/lib/*-linux-gnu/libc.so.6", "/lib64/libc.so.6", "/usr/lib64/libc.so.6", "/usr/lib/libc.so.6", "/lib/libc.so.6"}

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

// machines maps GOARCH to the processor name in a platform tag.
var machines = map[string]string{"amd64": "x86_64", "arm64": "aarch64", "386": "i686"}

// Platform returns this host's platform tag, as used in the names of Python wheels. An example is
// "manylinux_2_36_x86_64" for a host with glibc 2.36.
func Platform() string { return PlatformOf("/") }

// PlatformOf is like [Platform] for the system whose root directory is root, such as that of a container.
func PlatformOf(root string) string {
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
	system := os.DirFS(root)
	for _, pattern := range libraries {
		found, _ := fs.Glob(system, pattern[1:])
		for _, path := range found {
			data, err := readLibrary(filepath.Join(root, path))
			if major, minor, ok := glibcVersion(data); err == nil && ok {
				return fmt.Sprintf("manylinux_%d_%d_%s", major, minor, machine)
			}
		}
	}
	if found, _ := fs.Glob(system, "lib/ld-musl-*.so.1"); len(found) > 0 {
		return "musllinux_1_2_" + machine
	}
	return "manylinux_2_17_" + machine // the platform that most wheels are built for
}

// readLibrary reads at most 64 MiB of a regular file. In an image, the path may be a link to a device.
func readLibrary(path string) ([]byte, error) {
	f, err := disk.OpenRegular(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, 64<<20))
}
