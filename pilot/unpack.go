package pilot

import (
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// unpackMain implements [install.UnpackCommand], and returns its exit status. It unpacks the image at the path
// source into the empty directory tree. The caller removes the directory temp.
func unpackMain(kind wire.ImageKind, source, tree, temp string) int {
	var err error
	switch kind {
	case wire.ImageContainer:
		err = image.Install(source, tree, temp, install.MinFreeBytes)
	default:
		err = fmt.Errorf("unknown kind of image %q", kind)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
