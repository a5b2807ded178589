// Package tasks defines the tasks of a sweep.
//
// A sweep runs one command many times, each time with different values. [Parse] turns the flags --array,
// --each, --table and --grid into a [Sweep], which holds the parameters, their values and the task numbers. A
// [Command] is the user's command with placeholders for the values:
//
//	{}      the value of --each, or the number of --array
//	{#}     the task's number
//	{2}     the second word of a line of --each, if its lines have several
//	{NAME}  the value of a parameter of --grid, or the cell in a column of --table
//
// As in GNU parallel, {.} and {NAME.} remove the extension of a value, {/} is its base name, {//} its directory, and
// {/.} its base name without the extension. Nothing else is replaced. In a shell command line, a placeholder is
// written as a quoted variable, so that the shell never interprets a value as code. The exception is a
// placeholder that is the whole line; see [Command.Lines].
//
// The package also defines the stored state of the tasks, and its export tasks.csv. It does no file I/O, which
// is left to the launcher.
package tasks
