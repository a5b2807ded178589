package runtimes

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/zorilla-grid/zorilla/pilot/process/wincmd"
)

// FindProgram searches the directories of path for a program, as a shell does. The error matches
// fs.ErrNotExist if there is none.
//
// For the name "python" it prefers python3 within each directory. Users mean Python 3, and the python next
// to a python3 is either the same program or an older version. On Windows, "python3" also matches python.exe, which
// is the only name that the usual installer creates.
func FindProgram(name, path string) (string, error) {
	return FindProgramIf(name, path, func(string) bool { return true })
}

// FindProgramIf is like [FindProgram], but skips the files for which accept returns false.
func FindProgramIf(name, path string, accept func(file string) bool) (string, error) {
	names := fileNames(runtime.GOOS, name)
	for _, dir := range filepath.SplitList(path) {
		if !filepath.IsAbs(dir) { // a relative entry would be inside the worker's directory
			continue
		}
		for _, n := range names {
			file := filepath.Join(dir, n)
			if !accept(file) {
				continue
			}
			if info, err := os.Stat(file); err == nil && isProgram(info) {
				return file, nil
			}
		}
	}
	return "", fmt.Errorf("there is no %s on the PATH: %w", name, fs.ErrNotExist)
}

// fileNames returns the names of the files that a command may refer to on a system, in order of preference.
func fileNames(goos, command string) []string {
	switch pathExt := os.Getenv("PATHEXT"); {
	case goos == "windows" && command == "python3":
		return append(wincmd.FileNames("python3", pathExt), "python.exe")
	case goos == "windows":
		return wincmd.FileNames(command, pathExt)
	case command == "python":
		return []string{"python3", "python"}
	}
	return []string{command}
}

// isProgram reports whether a file can be executed.
func isProgram(info os.FileInfo) bool {
	if runtime.GOOS == "windows" {
		return !info.IsDir() // a program of the Microsoft Store is not a regular file
	}
	return info.Mode().IsRegular() && info.Mode()&0o111 != 0
}
