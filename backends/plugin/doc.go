// Package plugin reaches a site through a program that the user provides. A URL with the scheme NAME is
// served by zorilla-backend-NAME, found in PATH or beside this program. As with git's remote helpers,
// middleware that only one centre uses then needs no code here.
//
// The protocol is JSON with one object per line. Requests go to the program's standard input and answers
// come from its standard output. Its standard error is for human readers: when the program fails, the last
// lines become part of the error. examples/backend describes the protocol and has an example in Python.
//
// The program is not trusted to be correct. Lines have a maximum length, and every wait has a timeout
// except waiting for a command. A protocol violation ends the login with an error that describes it. Each
// login has its own process, which has no terminal and receives no secret in its arguments or environment.
package plugin
