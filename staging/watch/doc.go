// Package watch takes versions of files while a program writes them: [Live] for the user to look
// at, [Checkpoints] for the program's next start.
//
// The one rule: the program is never stopped or locked out. So a file counts as whole when no
// process of the program had it open for writing, and it did not change while it was read.
//
// Inotify says when to look, and in which order things happened. Where there is none, or its
// watches have run out, the directory is looked at once a second.
package watch
