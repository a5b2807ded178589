// Package command says what the words of a command line mean that is to run at sites.
//
// The first word is a file here, which is brought along, or the name of a program that each
// site finds on its own PATH ([Command.Site]). Interpreters are found there too when they are
// given by a path, for a site's own python3 fits that site. One word with spaces that names no
// file is a line for the shell, as for ssh. [Read] tells them apart and says how a script is
// started that does not say it itself.
//
// [Command.Separate] prepares a line for the values of a sweep. The one rule to know: a value is
// data. The line gets it as a variable, so that no value, whatever is in it, is read as a
// part of the line.
//
// The package runs nothing, and knows neither sites nor jobs.
package command
