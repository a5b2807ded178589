package executor

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A jobImage is the image of a job, installed on this host.
type jobImage struct {
	kind wire.ImageKind
	dir  string // the root file system of a container, or the directory with the files of a virtual machine

	// The settings of a container, as in the OCI image specification.
	env        []string
	entrypoint []string
	cmd        []string
	// envScripts are the paths in the container of shell scripts that set further variables, in their order.
	envScripts []string
}
