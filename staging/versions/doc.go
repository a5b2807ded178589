// Package versions keeps files as they were at some moments while their program ran.
//
// A [Version] is a list of files, and a claim on their chunks in a [Store]. Versions that follow
// each other have most chunks in common: these lie on the disk once, are not fetched again, and go
// with the last version that has them.
//
// The one rule: a version that was sealed or fetched never changes, whatever the program does next.
//
// A node that is to hold a version without reading it gets it from [Version.Encrypt].
// Package watch makes versions, and package pilot/replica moves them between nodes.
package versions
