// Package frontend is the API through which all front ends submit jobs: the zorilla command, its sbatch, the
// Python pool, and the stable Go API in package launcher. It is not stable itself.
//
// A [Submission] is a job that is checked and ready to run. [Submission.Run] delivers every event, and blocks
// until the job ends. There are three ways to get one:
//
//   - [Prepare] gives the job a session of its own, as "zorilla run" does.
//   - [Open] starts a session for many jobs in this process.
//   - [Connect] uses a session that "zorilla up" has started.
//
// [Plan] describes a job without running it.
package frontend
