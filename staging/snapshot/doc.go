// Package snapshot copies the files of a program while it runs.
//
// A [Version] is a list of files with references to their chunks in a [store.Store]. Successive versions
// share most chunks. A shared chunk is stored once, is not fetched again, and is removed with the last
// version that refers to it. A version never changes once it is sealed or fetched.
//
// [Live] captures versions for the user to view. [Checkpoints] captures versions from which the program
// can restart, and restores them. Package replica moves versions between nodes.
//
// The program is never stopped, and its files are never locked. A file therefore counts as complete only
// if no process of the program had it open for writing, and it did not change while it was read. Inotify
// reports when to scan the directory, and in which order files were written. Without inotify, or when its
// watches have run out, the directory is polled once a second.
//
// Package changes walks the directory and compares the files. Chunks that were read while a file's stamp was
// recent are compared again by later scans.
package snapshot
