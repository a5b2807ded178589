// Package runtimes identifies the kind of an application and builds the command that runs it.
//
// [InspectAs] runs on the user's machine. It recognises an application by its content, regardless of its
// name, and rejects a file that could not run anywhere with a helpful error. A [Finder] runs on the
// worker's host. It turns the [App] into the [Launch] of a worker, for which it may have to find a Java
// runtime on a machine that nobody has prepared.
//
// Files are not trusted. An archive is read within fixed limits, regardless of the sizes that it declares,
// and none of its content is executed here.
//
// The package does not start workers. [github.com/zorilla-grid/zorilla/pilot/process] does that.
package runtimes
