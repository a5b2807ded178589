// Package packages finds the software that a command needs besides its own files: the packages named by a
// lock file, a list of requirements or the active environment.
//
// Package files such as wheels are sent to sites. Built environments are not sent, except for node_modules.
// Downloads are checked against the hashes in the lock file. An installed Python package is packed into a wheel
// again, unless it is compiled and a registry has it. Each host installs the files itself, offline, as described in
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
