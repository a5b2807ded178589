// Package native determines what compiled Linux programs need from a host: a processor, a version of glibc,
// and shared libraries.
//
// [Loader.Resolve] runs on the user's machine. It finds the libraries of each program as the dynamic loader
// would (see ld.so(8)). [Host.Check] runs on a worker's host. It reports which of these libraries the host
// lacks, or why the host cannot run the programs at all.
//
// The package only reads files. It never executes a program or its loader, as ldd does. It therefore does not
// find the libraries that a program opens with dlopen.
package native
