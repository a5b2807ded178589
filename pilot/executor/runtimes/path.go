package runtimes

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// FindProgram finds a program in the directories of a PATH, as a shell does; an error matches
// fs.ErrNotExist. By python people mean Python 3: where a directory has that as python3, it is
// taken, for python is an old one there, or the same.
func FindProgram(name, path string) (string, error) {
	names := []string{name}
	switch {
	case runtime.GOOS == "windows":
		names = []string{name + ".exe", name + ".cmd", name + ".bat", name}
	case name == "python":
		names = []string{"python3", "python"}
	}
	for _, dir := range filepath.SplitList(path) {
		if !filepath.IsAbs(dir) { // it would be one of the worker's own
			continue
		}
		for _, n := range names {
			file := filepath.Join(dir, n)
			if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && (runtime.GOOS == "windows" || info.Mode()&0o111 != 0) {
				return file, nil
			}
		}
	}
	return "", fmt.Errorf("there is no %s on the PATH: %w", name, fs.ErrNotExist)
}
