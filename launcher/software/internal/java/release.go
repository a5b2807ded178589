package java

import (
	"archive/zip"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// IsJar reports whether the file at path has the name or the first bytes of a jar.
func IsJar(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head := make([]byte, 4)
	if _, err := io.ReadFull(f, head); err != nil {
		return false
	}
	return string(head) == "PK\x03\x04" || filepath.Ext(path) == ".jar" && string(head[:2]) != "#!"
}

// NeededRelease returns the oldest Java release that can run a java command with the given arguments, or 1 if
// that is unknown. The function file returns the path of the local file that an argument names, or "". Source
// code is assumed to need the release of the user's java, whose path is java.
func NeededRelease(args []string, file func(string) string, java string) int {
	classPath := "."
	for i, arg := range args {
		previous := ""
		if i > 0 {
			previous = args[i-1]
		}
		switch {
		case previous == "-jar":
			app, _ := runtimes.InspectAs(file(arg), runtimes.JVM) // the release is 0 after an error
			return max(app.Java, 1)
		case previous == "-cp" || previous == "-classpath" || previous == "--class-path":
			classPath = arg
		case strings.HasSuffix(arg, ".java"):
			return max(runtimes.ReleaseVersion(runtimes.Java{Path: java}.Home()), 1)
		case !strings.HasPrefix(arg, "-"):
			if release := classRelease(classPath, strings.ReplaceAll(arg, ".", "/")+".class", file); release > 0 {
				return release
			}
		}
	}
	return 1
}

// classRelease returns the release that the named class file in a class path needs, or 0 if it is not found.
func classRelease(classPath, name string, file func(string) string) int {
	for _, entry := range format.SplitPaths(classPath) {
		if f, err := os.Open(file(filepath.Join(entry, name))); err == nil {
			return readRelease(f)
		}
		jar, err := zip.OpenReader(file(entry))
		if err != nil {
			continue
		}
		release := 0
		if f, err := jar.Open(name); err == nil {
			release = readRelease(f)
		}
		jar.Close()
		if release > 0 {
			return release
		}
	}
	return 0
}

// readRelease returns the release in the header of a class file, or 0 if the header is invalid. It closes the
// file.
func readRelease(class io.ReadCloser) int {
	defer class.Close()
	var header struct {
		Magic        uint32
		Minor, Major uint16
	}
	if binary.Read(class, binary.BigEndian, &header) != nil || header.Magic != 0xcafebabe {
		return 0
	}
	if header.Major < 45 || header.Major > 1000 {
		return 0
	}
	return int(header.Major) - 44
}

// longTermReleases lists the Java releases with long-term support, for which packages exist on every platform.
var longTermReleases = []int{8, 11, 17, 21, 25}

// ReleaseToSend returns the Java release to send to a host. That is the user's own release if it is new enough,
// and otherwise preferably one with long-term support. The argument needed is the oldest release that can run the
// command, or 1 if any release can. The argument user is the release of the user's Java, or 0 if there is none.
func ReleaseToSend(needed, user int) int {
	if user >= needed {
		return user
	}
	i := slices.IndexFunc(longTermReleases, func(release int) bool { return release >= needed })
	switch {
	case needed <= 1:
		return slices.Max(longTermReleases)
	case i < 0:
		return needed
	}
	return longTermReleases[i]
}
