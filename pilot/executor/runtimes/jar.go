package runtimes

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Limits on how much of a jar is read. They keep a malicious archive from consuming much time or memory.
const (
	jarTail     = 1 << 16   // bytes searched for the end record; the size limit of its comment
	jarDir      = 128 << 20 // bytes of central directory
	jarEntries  = 1 << 18   // maximum number of entries in the archive
	jarManifest = 1 << 20   // bytes of manifest, unpacked
	classHeader = 8         // bytes of a class file needed to read its version
)

const (
	oldestMajor = 45  // class files of Java 1.1
	newestMajor = 200 // a higher version means that the file is not a class
)

// damagedJar returns the error for an archive that is truncated or corrupt.
func damagedJar(cause error) error {
	return hint.Errorf(fmt.Errorf("%w: %w", ErrBadJar, cause), "copy or build the jar again")
}

// inspectJar reads the manifest and the header of every class.
func inspectJar(r io.ReaderAt, size int64) (App, error) {
	if err := checkDirectory(r, size); err != nil {
		return App{}, err
	}
	z, err := zip.NewReader(r, size)
	if err != nil {
		return App{}, damagedJar(err)
	}
	if len(z.File) > jarEntries {
		return App{}, fmt.Errorf("%w: it has %d entries, but the limit is %d", ErrBadJar, len(z.File), jarEntries)
	}

	app := App{Kind: JVM}
	manifest := false
	for _, f := range z.File {
		switch {
		case strings.EqualFold(f.Name, manifestName):
			if manifest {
				continue // java uses only the first manifest
			}
			manifest = true
			if app.MainClass, err = mainClass(f); err != nil {
				return App{}, err
			}
		case countsForVersion(f.Name):
			java, err := classVersion(f)
			if err != nil {
				return App{}, err
			}
			app.Java = max(app.Java, java)
		}
	}

	if !manifest {
		return App{}, hint.Errorf(fmt.Errorf("%w: the archive has no manifest", ErrNoMain), "build the jar with jar --create --main-class CLASS")
	}
	if app.MainClass == "" {
		return App{}, hint.Errorf(fmt.Errorf("%w: its manifest has no Main-Class", ErrNoMain), "run jar --update --main-class CLASS --file JAR")
	}
	return app, nil
}

// countsForVersion reports whether the named entry is a class that affects the required Java version. It
// excludes the files that an older Java does not load: the versioned classes of a multi-release jar, and
// module descriptors.
func countsForVersion(name string) bool {
	return strings.HasSuffix(name, ".class") &&
		!strings.HasPrefix(name, "META-INF/") &&
		name != "module-info.class" && !strings.HasSuffix(name, "/module-info.class")
}

// classVersion returns the Java version that a class needs, or 0 if the file is not a class despite its
// name.
func classVersion(f *zip.File) (int, error) {
	rc, err := f.Open()
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %w", ErrBadJar, f.Name, err)
	}
	defer rc.Close()
	var head [classHeader]byte
	if _, err := io.ReadFull(rc, head[:]); err != nil {
		if errors.Is(err, io.EOF) || (errors.Is(err, io.ErrUnexpectedEOF) && f.UncompressedSize64 < classHeader) {
			return 0, nil
		}
		return 0, fmt.Errorf("%w: %s: %w", ErrBadJar, f.Name, err)
	}
	major := int(binary.BigEndian.Uint16(head[6:]))
	if binary.BigEndian.Uint32(head[:]) != 0xcafebabe || major < oldestMajor || major > newestMajor {
		return 0, nil
	}
	return max(8, major-44), nil // Java versions before 8 are no longer in use
}

// mainClass returns the Main-Class attribute of a manifest.
func mainClass(f *zip.File) (string, error) {
	name, err := attribute(f, "Main-Class")
	if strings.ContainsAny(name, " \t\x00/;[") || strings.HasPrefix(name, "-") {
		return "", fmt.Errorf("%w: Main-Class %.80q is not a valid class name", ErrNoMain, name)
	}
	return name, err
}

// ClassPath returns the URLs in the Class-Path attribute of a jar's manifest. It returns nil if the file is not a valid jar.
func ClassPath(path string) []string {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil || checkDirectory(f, info.Size()) != nil {
		return nil
	}
	z, err := zip.NewReader(f, info.Size())
	if err != nil {
		return nil
	}

	for _, entry := range z.File {
		if strings.EqualFold(entry.Name, manifestName) {
			value, _ := attribute(entry, "Class-Path") // java reports a damaged manifest
			return strings.Fields(value)
		}
	}
	return nil
}

// manifestName is the path of the manifest in a jar.
const manifestName = "META-INF/MANIFEST.MF"

// attribute returns the value of an attribute in the main section of a manifest, or "" if it has none.
func attribute(f *zip.File, name string) (string, error) {
	rc, err := f.Open()
	if err != nil {
		return "", fmt.Errorf("%w: manifest: %w", ErrBadJar, err)
	}
	defer rc.Close()

	b, err := io.ReadAll(io.LimitReader(rc, jarManifest+1))
	if err != nil {
		return "", fmt.Errorf("%w: manifest: %w", ErrBadJar, err)
	}
	if len(b) > jarManifest {
		return "", fmt.Errorf("%w: its manifest is longer than %d bytes", ErrBadJar, jarManifest)
	}

	b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	b = bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	b, _, _ = bytes.Cut(b, []byte("\n\n"))      // the first section describes the jar itself
	b = bytes.ReplaceAll(b, []byte("\n "), nil) // join continuation lines

	for line := range strings.Lines(string(b)) {
		key, value, ok := strings.Cut(line, ":")
		if ok && strings.EqualFold(key, name) {
			return strings.TrimSpace(value), nil
		}
	}
	return "", nil
}

// jarAtEnd reports whether the file ends with a zip archive, regardless of how it begins.
func jarAtEnd(r io.ReaderAt, size int64) bool {
	_, _, err := endRecord(r, size)
	return err == nil
}

var errNoEnd = errors.New("the end of the archive is missing")

// endRecord returns the end-of-central-directory record and its offset.
func endRecord(r io.ReaderAt, size int64) (end []byte, at int64, err error) {
	const length = 22
	if size < length {
		return nil, 0, errNoEnd
	}
	tail := make([]byte, min(size, jarTail+length))
	start := size - int64(len(tail))
	if n, err := r.ReadAt(tail, start); n < len(tail) {
		return nil, 0, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	for i := len(tail) - length; i >= 0; i-- {
		if string(tail[i:i+4]) == "PK\x05\x06" && i+length+int(binary.LittleEndian.Uint16(tail[i+20:])) <= len(tail) {
			return tail[i : i+length], start + int64(i), nil
		}
	}
	return nil, 0, errNoEnd
}

// checkDirectory rejects an archive whose central directory is missing or too large, before the directory
// is read into memory.
func checkDirectory(r io.ReaderAt, size int64) error {
	end, at, err := endRecord(r, size)
	if errors.Is(err, errNoEnd) {
		return damagedJar(err)
	}
	if err != nil {
		return err
	}
	length := uint64(binary.LittleEndian.Uint32(end[12:]))
	if l, ok := length64(r, at); ok {
		length = l
	}
	if length > uint64(size) {
		return damagedJar(errors.New("its central directory is longer than the file"))
	}
	if length > jarDir {
		return fmt.Errorf("%w: its central directory has %d bytes, but the limit is %d", ErrBadJar, length, jarDir)
	}
	return nil
}

// length64 returns the size of the central directory of a ZIP64 archive. It finds the ZIP64 end record
// through the locator that precedes the ordinary end record at offset end.
func length64(r io.ReaderAt, end int64) (uint64, bool) {
	var locator [20]byte
	if end < int64(len(locator)) {
		return 0, false
	}
	if _, err := r.ReadAt(locator[:], end-int64(len(locator))); err != nil || string(locator[:4]) != "PK\x06\x07" {
		return 0, false
	}
	var record [56]byte
	at := binary.LittleEndian.Uint64(locator[8:])
	if at > uint64(end) {
		return 0, false
	}
	if _, err := r.ReadAt(record[:], int64(at)); err != nil || string(record[:4]) != "PK\x06\x06" {
		return 0, false
	}
	return binary.LittleEndian.Uint64(record[40:]), true
}
