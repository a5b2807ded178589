// Package policy reads the limits that the administrator of a host sets in
// /etc/zorilla/policy.toml. Every hub and pilot on the host obeys them, whoever started it.
//
//	deny = true                                  # no part of Zorilla may run here
//	message = "use the nodes of cluster2"        # shown to a user who is denied
//	sandbox = true                               # every worker runs in a sandbox
//	shared = false                               # on a login node: no files in $HOME or $SCRATCH unless the user names them
//
//	max_cpu = "200%"                             # of one core: 2 cores
//	max_bandwidth = "20MB/s"
//	max_pilots = 2                               # per user at a time; 0 allows hubs only
//	max_lifetime = "12h"
//
// All keys are optional. A policy can only restrict, so the owner of the file does not matter.
// An unreadable or invalid file denies all runs, and the error quotes the bad line.
//
// Package pilot/daemon enforces the policy, and the launcher reports a [Denial] to the user.
package policy
