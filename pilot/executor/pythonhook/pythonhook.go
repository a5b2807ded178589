// Package pythonhook makes a worker's Python write whole lines at once. Python would otherwise keep 8 KiB of output in
// a buffer, which is lost when the program is killed.
//
// [Unbuffered] prevents that loss in every Python, but costs a system call for each argument of print, even if the
// output goes to a file. A module sitecustomize therefore brings the buffers back as far as that is safe. A Python that
// does not load the module, for example with -S or another PYTHONPATH, is only slower.
//
// The worker's own output is buffered by line. More would need a thread or a signal, to write the last lines of a program
// that falls silent. Output that the worker redirects is buffered as in a direct run: at once for a file, and for a pipe
// from the moment at which lines are so frequent that writing each would slow the program.
package pythonhook

import (
	"embed"
	"os"
	"path/filepath"
)

// Unbuffered is the variable that turns off Python's buffers. The module obeys any other value, which is the user's.
const Unbuffered = "PYTHONUNBUFFERED=zorilla"

// DirName is the name of the directory with the module.
const DirName = "zorilla-python-hook"

//go:embed sitecustomize.py _zorilla_output.py
var files embed.FS

// Install writes the module below parent, and returns the directory that must come first in PYTHONPATH.
func Install(parent string) (string, error) {
	dir := filepath.Join(parent, DirName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return dir, os.CopyFS(dir, files)
}
