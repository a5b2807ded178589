package runtimes

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// FindProgram searches the directories of path for a program, as a shell does. The error matches
// fs.ErrNotExist if there is none.
//
// For the name "python" it prefers python3 within each directory. Users mean Python 3, and the python next
// to a python3 is either the same program or an older version.
func FindProgram(name, path string) (string, error) {
	return FindProgramIf(name, path, func(string) bool { return true })
}

// FindProgramIf is like [FindProgram], but skips the files for which accept returns false.
func FindProgramIf(name, path string, accept func(file string) bool) (string, error) {
	names := []string{name}
	switch {
	case runtime.GOOS == "windows":
		names = []string{name + ".exe", name + ".cmd", name + ".bat", name}
	case name == "python":
		names = []string{"python3", "python"}
	}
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

// isProgram reports whether a file can be executed.
func isProgram(info os.FileInfo) bool {
	return info.Mode().IsRegular() && (runtime.GOOS == "windows" || info.Mode()&0o111 != 0)
}
