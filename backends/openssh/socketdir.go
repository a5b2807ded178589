package openssh

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// A socketDir is a private directory for the sockets of one master. The watchdog removes it as soon as the master has
// exited, and another user can then create its path again. It is therefore held open, and identified by that handle.
type socketDir struct {
	path string
	root *os.Root
}

// newSocketDir makes a directory whose path is short enough for sockets.
func newSocketDir() (*socketDir, error) {
	dir, err := os.MkdirTemp("", "zorilla-ssh-")
	if err == nil && len(filepath.Join(dir, "m")) > maxSocket {
		os.Remove(dir)
		dir, err = os.MkdirTemp("/tmp", "zorilla-ssh-")
	}
	if err != nil {
		return nil, fmt.Errorf("create a directory for ssh's control socket: %w", err)
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		os.Remove(dir)
		return nil, fmt.Errorf("open the directory for ssh's control socket: %w", err)
	}
	return &socketDir{path: dir, root: root}, nil
}

var errSocketDirGone = errors.New("the directory of ssh's control socket is gone")

// check returns an error unless the path still leads to the directory.
func (d *socketDir) check() error {
	held, heldErr := d.root.Stat(".")
	named, namedErr := os.Lstat(d.path)
	if heldErr != nil || namedErr != nil || !os.SameFile(held, named) {
		return errSocketDirGone
	}
	return nil
}

// remove removes the directory, which has no subdirectories, unless it is gone.
func (d *socketDir) remove() {
	isGone := d.check() != nil
	files, _ := fs.ReadDir(d.root.FS(), ".")
	for _, f := range files {
		_ = d.root.Remove(f.Name()) // the watchdog may be removing it too
	}

	d.root.Close()
	if !isGone {
		os.Remove(d.path)
	}
}
