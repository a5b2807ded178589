// Package packages finds the software that a command needs besides its own files: the packages named by a
// lock file, a list of requirements or the active environment.
//
// Only the artefacts that the lock file lists are sent to sites, and they are checked against its hashes.
// Built environments are not sent, except for node_modules. Each host installs the artefacts itself, offline, as described in
// [github.com/zorilla-grid/zorilla/pilot/executor/install].
//
//	Find     detects the packages of the command's directory; quick, and downloads nothing
//	Prepare  locks them if necessary, downloads them once, and writes a recipe, for one platform
//
// The package delegates Python to uv and JavaScript to npm. It reads uv's lock, chooses the wheels for a
// platform, and downloads them into the user's cache directory ([Cache]). If uv is not installed on this
// machine, it is installed with pip. Registry passwords are used only for these downloads, and are never
// sent to a site.
package packages
