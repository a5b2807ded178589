// Package packages finds the software that a command needs besides its own files, and prepares the files from
// which hosts install that software. Workers get the versions that the command would use on this machine. If
// that is not possible, the user gets a warning or an error.
//
// # Layers
//
// A source is a file, environment or list that specifies packages, such as uv.lock, the active conda environment
// or the values of --with. Each source of a job becomes a [Layer], which hosts install and cache separately.
//
//	Find           returns the layers of a command; it is quick, because it runs for every job
//	FindFallbacks  returns the layers that only some hosts need: Java and shared libraries
//	Layer.Plan     estimates the size of a layer, and downloads no packages
//	Layer.Prepare  downloads the packages for one platform, and caches them as a Set with a recipe
//
// Start reading in find.go, which lists which source wins and in which order the layers are activated.
//
// Hosts get package files, such as wheels and conda archives, and install them offline, as described in
// [github.com/zorilla-grid/zorilla/pilot/executor/install]. Installed files are sent only if no package has them,
// as for node_modules or a patched package. Workers on this machine use an installed environment in place.
//
// This package resolves no versions itself. It runs uv, npm, pixi, Julia, jlink, and the user's conda, mamba or
// micromamba. It downloads files into the user's [Cache], and checks them against their hashes. Credentials are
// used only for these downloads, and are never sent to a site.
//
// The project of a job with a sandbox is not trusted. The rules for such a project are in untrusted.go.
//
// # Files and subpackages
//
// The files of this package implement the sources. The subpackages parse files and run tools, and do not depend
// on layers.
//
//	Files                Sources                                      Subpackages
//	python*.go           virtual environments, uv, pip, Poetry        pydist, pytool
//	node*.go             node_modules, package-lock.json
//	conda.go, with.go    all downloads of conda packages, --with      conda
//	condaenv*.go         installed conda environments                 condaenv
//	conda_*.go           environment.yml, lock files, conda-pack      condafile
//	pixi*.go             pixi workspaces, pixi-pack                   pixi, condafile
//	r.go                 renv.lock                                    renv
//	julia*.go            Julia environments                           julia
//	image*.go            the image of --image                         registry
//	java.go              a Java runtime                               jdk
//	libraries.go         the shared libraries of compiled programs
package packages
