// Package daemon is the process of a pilot or a hub, from its command line to its exit. It puts the
// other packages of this folder together. [Main] also dispatches to the helpers that a pilot starts,
// and to the commands of job scripts.
//
// The daemon reads its boot record (package boot) and the host's policy (package host/policy), and
// creates a session directory (package host/sessiondir). It then creates the service for its role,
// an [executor.Executor] or a [hub.Hub], and joins the session. Package agent runs the node until
// it has no more work, is told to leave, or its lease expires. node.go has the order of startup
// and shutdown.
//
// A pilot that a scheduler has started configures itself. It reads its allocation from the
// environment (GAT_JOB, GAT_CORES and others), finds scratch space, and removes the binary and the
// boot file that came with the batch job. If it is killed, a second process, the reaper, removes
// its files.
//
// The pilot of a guest is started by its host's owner, through package guest. It learns its site when
// it joins, and reports what it runs on its standard output.
//
// If the policy denies the daemon, it exits with [policy.ExitDenied]. In a batch job it first
// reports the reason to the session.
//
// The package knows nothing of sites, middleware or the launcher's command line.
package daemon
