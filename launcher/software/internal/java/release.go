package java

import (
	"archive/zip"
	"encoding/binary"
	"io"
	"os"
	"path"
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
	return string(head) == "PK\x03\x04" || (filepath.Ext(path) == ".jar" && string(head[:2]) != "#!")
}

// NeededRelease returns the oldest Java release that can run a java command with the given arguments, or 1 if
// that is unknown. The function file returns the path of the local file that an argument names, or "". Likewise, jars
// returns the jars in a directory. Source code is assumed to need the release of the user's java, whose path is java.
func NeededRelease(args []string, file func(string) string, jars func(dir string) []string, java string) int {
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
		case slices.Contains([]string{"-cp", "-classpath", "--class-path", "-p", "--module-path"}, previous):
			classPath = arg + ":" + classPath
		case strings.HasSuffix(arg, ".java"):
			return max(runtimes.ReleaseVersion(runtimes.Java{Path: java}.Home()), 1)
		case !strings.HasPrefix(arg, "-"):
			name := strings.ReplaceAll(path.Base(arg), ".", "/") + ".class" // the class may follow MODULE/
			if release := classRelease(classPath, name, file, jars); release > 0 {
				return release
			}
		}
	}
	return 1
}

// classRelease returns the release that the named class file in a class or module path needs, or 0 if it is not found.
func classRelease(classPath, name string, file func(string) string, jars func(string) []string) int {
	for _, entry := range format.SplitPaths(classPath) {
		if f, err := os.Open(file(filepath.Join(entry, name))); err == nil {
			return readRelease(f)
		}
		for _, jar := range append(jars(strings.TrimSuffix(entry, "*")), file(entry)) {
			if release := jarRelease(jar, func(other string) bool { return other == name }); release > 0 {
				return release
			}
		}
	}
	return 0
}

// jarRelease returns the release that the first matching class file in a jar needs, or 0 if there is none.
func jarRelease(jar string, match func(name string) bool) int {
	z, err := zip.OpenReader(jar)
	if err != nil {
		return 0
	}
	defer z.Close()

	i := slices.IndexFunc(z.File, func(f *zip.File) bool { return match(f.Name) })
	if i < 0 {
		return 0
	}
	class, err := z.File[i].Open()
	if err != nil {
		return 0
	}
	return readRelease(class)
}

// isOrdinaryClass reports whether an entry of a jar is a class that every release loads.
func isOrdinaryClass(name string) bool {
	return strings.HasSuffix(name, ".class") && !strings.HasPrefix(name, "META-INF/") && path.Base(name) != "module-info.class"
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
