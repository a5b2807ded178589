// Package software finds the software that a command needs besides its own files, and prepares the files from
// which hosts install that software. Workers get the versions that the command would use on this machine. If
// that is not possible, a program that uses the differing package is refused, and any other gets a warning.
//
// # Layers
//
// A source is a file, environment or list that specifies packages, such as uv.lock, the active conda environment
// or the values of --with. Each source of a job becomes a [Layer], which hosts install and cache separately.
//
//	Find           returns the layers of a command; it is quick, because it runs for every job
//	FindFallbacks  returns the layers that only some hosts need: Java, Apptainer, programs and shared libraries
//	Layer.Plan     estimates the size of a layer, and downloads no packages
//	Layer.Prepare  downloads the packages for one platform, and caches them as a Set with a recipe
//
// Start reading in find.go, which lists which source wins, and in order.go, which lists the order of activation.
// A source describes its downloads, builds and installation steps in a plan. Layer.Plan sums that plan up, and
// Layer.Prepare executes it.
//
// Hosts get package files, such as wheels and conda archives, and install them offline, as described in
// [github.com/zorilla-grid/zorilla/pilot/executor/install]. Installed files are sent only if no package has them,
// as for node_modules or a patched package. Workers on this machine use an installed environment in place.
//
// This package resolves no versions itself. It runs uv, Poetry, pixi, Julia, jlink, and the user's conda, mamba or
// micromamba. Package [github.com/zorilla-grid/zorilla/launcher/internal/tool] starts them, and confines them if the project is
// not trusted. Credentials are used only for downloads to this machine, and are never sent to a site.
//
// # Internal packages
//
// Each ecosystem implements the interface in package source:
//
//	python     virtual environments, uv, pip, scripts; pydist reads installed packages
//	pytool     Poetry, Pipenv, PDM and Hatch
//	conda      --with, and the conda packages of all other sources
//	condaenv   installed conda environments, environment.yml, lock files; condafile parses those
//	pixi       pixi workspaces
//	node       node_modules and Node.js
//	renv       R with renv.lock
//	julia      Julia environments
//	java       a Java runtime
//	libraries  the shared libraries of compiled programs, and the distribution's programs
//	images     the image of --image, Apptainer and QEMU; imageref and registry find images
//
// They share the packages cache, patch, platform and localfs.
package software
