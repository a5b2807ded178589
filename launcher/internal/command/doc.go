// Package command interprets a command line that is to run at sites.
//
// The first argument is either a local file, which is sent to the workers, or the name of a program that
// each site finds on its own PATH ([Command.Site]). An interpreter is looked up at the site even if it is
// given by a path, because only a site's own python3 is sure to work there. A single argument that
// contains spaces and names no file is a shell command line, as for ssh. [Read] distinguishes these cases,
// and chooses an interpreter for a script that does not name one.
//
// [Command.Separate] prepares a shell command line for the values of a sweep. The shell receives each
// value in a variable, so a value is never parsed as shell code, whatever characters it contains.
//
// [Command.UnsetReads] finds the places in which the command's shell code would read a variable that it does not get.
//
// The package runs no programs, and knows nothing about sites or jobs.
package command
