// Package snapshot keeps files as they were at some moments while their program ran.
//
// A [Version] is a list of files, and a claim on their chunks in a [Store]. Versions that follow
// each other have most chunks in common: these lie on the disk once, are not fetched again, and go
// with the last version that has them.
//
// The one rule: a version that was sealed or fetched never changes, whatever the program does next.
//
// A node that is to hold a version without reading it gets it from [Version.Encrypt].
// Package watch makes versions, and package staging/replica moves them between nodes.
//
// # Taking snapshots
//
// The package takes versions of files while a program writes them: [Live] for the user to look
// at, [Checkpoints] for the program's next start.
//
// The one rule: the program is never stopped or locked out. So a file counts as whole when no
// process of the program had it open for writing, and it did not change while it was read.
//
// Inotify says when to look, and in which order things happened. Where there is none, or its
// watches have run out, the directory is looked at once a second.
package snapshot
