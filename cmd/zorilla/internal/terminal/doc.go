// Package terminal displays the progress of a command, and prompts the user.
//
// A [Screen] divides the terminal between permanent lines and a live view below them. A [Printer] turns
// the events of a run into both, and copies the output of the workers. An [Asker] reads passwords and
// codes. A [Table] fits columns to the width of the terminal.
//
// Messages contain text from remote machines. They must pass through [Plain] or [PlainFile], which remove
// control characters.
package terminal
