package daemon

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/vm/appliance"
)

// unpackMain implements [install.UnpackCommand], and returns its exit status. It unpacks the image at the path
// source into the empty directory tree. The caller removes the directory temp.
func unpackMain(kind wire.ImageKind, source, tree, temp string) int {
	var err error
	switch kind {
	case wire.ImageContainer:
		err = unpackBeside(tree, temp, func(tree, temp string) error { return image.Install(source, tree, temp, install.MinFreeBytes) })
	case wire.ImageMachine:
		err = unpackBeside(tree, temp, func(tree, _ string) error { return appliance.Install(source, tree, install.MinFreeBytes) })
	default:
		err = fmt.Errorf("unknown kind of image %q", kind)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// unpackBeside fills tree with the function unpack. If possible, it works in the current directory and moves the
// result at the end. The guard process removes that directory when the pilot is killed, but tree may be in a cache
// that outlives the session.
func unpackBeside(tree, temp string, unpack func(tree, temp string) error) error {
	work, err := filepath.Abs(".zorilla-unpack")
	if err != nil {
		return err
	}
	if os.Rename(tree, work) != nil { // the directories are on different file systems
		return unpack(tree, temp)
	}

	if err := os.Mkdir(tree, 0o700); err != nil { // the pilot watches the free space of this directory
		return err
	}
	if err := unpack(work, filepath.Dir(work)); err != nil {
		return err
	}
	if err := os.Remove(tree); err != nil {
		return err
	}
	return os.Rename(work, tree)
}
