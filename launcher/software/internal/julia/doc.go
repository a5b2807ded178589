// Package julia implements the source for Julia's environments. The user's Julia instantiates them for each platform.
//
// An [Environment] is a Project.toml with its manifest. A depot is a directory that holds packages, their
// binary artifacts and their compiled code. [ParseCall] reads a command line, [Installation.Resolve] finds
// the environment that it names, and [Installation.Instantiate] lists the directories that a host needs.
// [InstallScript] builds a depot from those directories on the host.
//
// The package never changes a project or one of the user's depots.
package julia
