// Package daemon runs a session in a background process, so that later commands of the same user can
// run jobs in it.
//
//	zorilla up      starts a process that calls [Serve]
//	zorilla run     [Client.Run] ── socket ──► [runner.Runner.RunJob]
//	ps, down        [Client.Info], [Client.Down]
//
// The socket is in the user's private state directory and serves the session routes of package control.
// While a job runs, the session streams its events to the command. It also asks the command to download
// packages, because only the command has the user's registry settings and logins.
//
// The background process has the directory and the environment of "zorilla up". Everything that a job
// needs from its own command must therefore be in the [workload.Job].
//
// A job continues if its command dies, unless the job is unlisted. A command that stops reading blocks the
// output of its own job. Such a command delays the end of the session only by a few seconds.
package daemon
