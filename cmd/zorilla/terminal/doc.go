// Package terminal shows the user what a command does, and asks questions.
//
// A [Screen] shares the terminal between lines that stay and a live view below
// them. A [Printer] turns the events of a run into both, and passes on what the
// workers print. An [Asker] reads passwords and codes. A [Table] fits columns to
// the terminal's width.
//
// The one rule: messages contain text from remote machines, so they go through
// [Plain] or [PlainFile], which remove control characters.
package terminal
