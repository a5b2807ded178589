package staging

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"runtime"

	"github.com/zorilla-grid/zorilla/gat/x/textfile"
)

// HasModes reports whether the files of this system have Unix permissions. Windows has only a read-only attribute.
const HasModes = runtime.GOOS != "windows"

// ModeOf returns the permissions that a local file or directory gets on a worker.
func ModeOf(file string, info fs.FileInfo) fs.FileMode {
	if HasModes {
		return info.Mode().Perm()
	}
	return inferMode(file, info.Mode())
}

// inferMode returns the usual permissions for a file from a system that has none. Scripts with a "#!" line and
// programs for Linux are executable.
func inferMode(file string, shown fs.FileMode) fs.FileMode {
	if shown.IsDir() { // Windows sets the read-only attribute on a directory that has its own icon
		return 0o755
	}

	mode := shown & 0o644
	if startsAsProgram(file) {
		mode |= 0o111
	}
	return mode
}

func startsAsProgram(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false // reading the content reports the error
	}
	defer f.Close()

	head, _ := io.ReadAll(io.LimitReader(f, 8))
	isScript := bytes.HasPrefix(textfile.Decode(head), []byte("#!"))
	return isScript || bytes.HasPrefix(head, []byte("\x7fELF"))
}
