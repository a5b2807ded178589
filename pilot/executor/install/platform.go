package install

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"runtime"

	"github.com/zorilla-grid/zorilla/pilot/image"
)

// libraryDirs lists glob patterns for the directory with the C library of a Linux system.
var libraryDirs = []string{"usr/lib/*-linux-gnu", "lib/*-linux-gnu", "lib64", "usr/lib64", "usr/lib", "lib"}

// maxLibraryDirs limits the matches of one pattern that are tried, because an image may have any number.
const maxLibraryDirs = 16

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

	common := "manylinux_2_17_" + machine // the platform that most wheels are built for
	system, err := image.OpenRootFS(root)
	if err != nil {
		return common
	}
	defer system.Close()

	for _, pattern := range libraryDirs {
		dirs, _ := fs.Glob(system, pattern)
		for _, dir := range dirs[:min(len(dirs), maxLibraryDirs)] {
			data, err := readLibrary(system, dir+"/libc.so.6")
			if major, minor, ok := glibcVersion(data); err == nil && ok {
				return fmt.Sprintf("manylinux_%d_%d_%s", major, minor, machine)
			}
		}
	}
	if found, _ := fs.Glob(system, "lib/ld-musl-*.so.1"); len(found) > 0 {
		return "musllinux_1_2_" + machine
	}
	return common
}

// readLibrary reads at most 64 MiB of a file.
func readLibrary(system fs.FS, name string) ([]byte, error) {
	f, err := system.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, 64<<20))
}
