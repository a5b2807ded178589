// Package packages finds what a command needs besides its files: the packages that a lock
// file, a list of requirements or the active environment names.
//
// The one rule to know: what crosses sites are the lock's own artefacts, checked against its
// hashes; built environments do not. Each host installs them by itself, offline, as
// [github.com/zorilla-grid/zorilla/pilot/executor/install] tells.
//
//	Find      what the command's directory has; quick: it reads and downloads nothing
//	Prepare   what one platform needs of it: locked if it was not, fetched once, and a recipe
//
// Everything about Python is done by uv, everything about JavaScript by npm. This package
// reads what uv has locked, chooses the wheels for a platform, and downloads them into the user's
// cache directory ([Cache]). Where there is no uv at home, pip brings it. Passwords of registries
// are used for these downloads only: no site gets them.
package packages
