// Package sshconfig determines how the user's own ssh would reach a host. It resolves ~/.ssh/config and
// the machine's configuration for one host name, so that a name that works after `ssh` works here too.
//
// If ssh is installed, it does the resolving, through `ssh -G` (ssh(1)). Only ssh itself knows its
// version's Match, Include, canonical names and defaults. If there is no ssh, or only one from before
// 2015, the package reads the files. It understands Host, Include, and Match with hosts, users and final. A file
// that it does not understand gives an error with the file's name, and is never partly applied.
//
// A [Host] contains no tokens: %h, ~ and ${VAR} are expanded as described under TOKENS in ssh_config(5),
// except for those that ssh expands at a later stage.
//
// A Match exec line can run any command, so a query is limited in time and in output, and its whole
// process group is killed when it is cancelled or times out. The queried names reach a shell only if the
// user's own configuration passes them to one, and they never contain shell metacharacters.
//
// The package makes no connection and parses no key. It runs a KnownHostsCommand only on request.
package sshconfig
