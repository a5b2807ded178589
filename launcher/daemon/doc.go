// Package daemon keeps a session in a background process, and lets other commands of its user run
// jobs there.
//
//	zorilla up      [Start] ── pipes ──> [Serve], until the first slot is there
//	zorilla run     [Client.Run] ── socket ──> [runner.Runner.RunJob]
//	ps, down        [Client.Info], [Client.Down]
//
// The socket lies in the user's private state directory. A connection carries one request. While the
// session works on it, it sends events, and calls back for what only the command can do: ask the user, and
// fetch packages with the registries and logins of its environment.
//
// The one rule: the background process has the directory and environment of "zorilla up". All that a job
// needs of its own command is in the [workload.Job], which travels by encoding/gob.
package daemon
