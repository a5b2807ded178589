// Package tasks says what the tasks of a sweep are.
//
// A sweep runs one command many times, each time with other values. [Parse] reads what the
// user wants (--array, --each, --grid) into a [Sweep]: its parameters with their values, and
// the tasks' numbers. A [Command] is the user's words with the places where values go:
//
//	{}      the value of --each, or the number of --array
//	{#}     the task's number
//	{NAME}  the value of a parameter of --grid
//
// Nothing else is replaced. In a line for a shell a place is written as a quoted variable,
// so that a value stays data whatever is in it.
//
// The package also has the format of tasks.csv, the table of what became of the tasks. It
// reads and writes no files: package launcher does.
package tasks
