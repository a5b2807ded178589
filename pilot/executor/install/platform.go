package install

import (
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// libraryDirs lists glob patterns for the directory with the C library of a Linux system.
var libraryDirs = []string{"usr/lib/*-linux-gnu", "lib/*-linux-gnu", "lib64", "usr/lib64", "usr/lib", "lib"}

// maxLibraryDirs limits the matches of one pattern that are tried, because an image may have any number.
const maxLibraryDirs = 16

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
		return macPlatform(os.DirFS("/"), runtime.GOARCH) //nolint:forbidigo // macOS runs no images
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
			if minor := native.GlibcRelease(system, dir+"/libc.so.6"); minor > 0 {
				return fmt.Sprintf("manylinux_2_%d_%s", minor, machine)
			}
		}
	}
	if found, _ := fs.Glob(system, "lib/ld-musl-*.so.1"); len(found) > 0 {
		return "musllinux_1_2_" + machine
	}
	return common
}

// productVersion matches the major version of macOS in SystemVersion.plist.
var productVersion = lazyregexp.New(`<key>ProductVersion</key>\s*<string>(\d+)`)

// macPlatform returns the platform tag of a macOS system. Only its major version decides which wheels run.
func macPlatform(system fs.FS, goarch string) string {
	major := "12" // the oldest version on which this program runs
	text, _ := fs.ReadFile(system, "System/Library/CoreServices/SystemVersion.plist")
	if m := productVersion.FindStringSubmatch(string(text)); m != nil {
		major = m[1]
	}

	machine := goarch
	if goarch == "amd64" {
		machine = "x86_64"
	}
	return "macosx_" + major + "_0_" + machine
}
