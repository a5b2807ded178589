// Package host manages one remote machine over a login. It probes the machine, uploads the pilot binary,
// opens connections through it, and removes what a session has created there. It does all this with
// short shell scripts, which "zorilla plan" shows.
//
// A [Host] runs single scripts. An [Installer] combines them to prepare the hosts of a site, and a
// [Survey] compares the paths that different hosts have. Package hosttest provides hosts in memory.
package host
