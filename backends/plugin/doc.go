// Package plugin reaches a site through a program of the user's own: a URL of the
// scheme NAME is served by zorilla-backend-NAME, found on PATH or beside this program.
// So middleware that only one centre has needs no code here, as git has remote helpers.
//
// The two talk in JSON, one object a line: we write requests to the program's standard
// input, it writes answers to its standard output. Its standard error is for people;
// when the program fails, its last words there become part of the error. The protocol is
// described in examples/backend, with an example in Python.
//
// The one rule to know: the program is not trusted to be right. Lines are bounded, every
// wait but that for a command ends, and what the protocol does not allow ends the login with an
// error that says what was wrong. There is one process for each login. It has no terminal
// and gets no secret in its arguments or environment.
package plugin
