// Package host manages one remote machine over a login. It probes the machine, uploads the pilot binary,
// opens connections through it, and removes what a session has created there. It does all this with
// short shell scripts, which "zorilla plan" shows.
//
// Other users of a host can create any path that Zorilla has removed. Every command therefore enters its directory with
// the check of [gat.EnterScript], and then uses relative names; see [Dir]. A directory that fails the check counts as gone.
//
// A [Host] runs single scripts. An [Installer] combines them to prepare the hosts of a site, and a
// [Survey] compares the paths that different hosts have. Package hosttest provides hosts in memory.
package host
