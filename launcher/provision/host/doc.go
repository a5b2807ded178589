// Package host works on one machine over a login: it looks at the machine, brings
// the pilot program there, opens connections through it, and removes what a session
// made. It does so by short shell scripts, which "zorilla plan" shows.
package host
