// Package launcher runs jobs on the machines that you can log in to. It is Zorilla's Go API.
//
//	session, err := launcher.Open(ctx, launcher.Config{})
//	...
//	defer session.Close()
//	job, err := session.Submit(ctx, launcher.Spec{Command: []string{"python3", "sim.py"}, Workers: 4})
//	...
//	result, err := job.Wait()
//
// A [Session] logs in to its sites and starts pilots there, which are the agents that run workers.
// It takes any number of jobs, also at the same time. [Session.Close] removes everything that it has
// created at the sites. If the program dies first, the pilots end when their lease expires, and
// "zorilla gc" cleans up. Sessions and jobs are recorded like those of the zorilla command, so
// "zorilla ps", "logs", "cancel" and "rerun" know them.
//
// # The pilot binary
//
// This package never executes the calling program, unless that sets Config.Self. It takes the first
// pilot that it finds:
//
//  1. the file that Config.Pilot or $ZORILLA_PILOT names
//  2. a pilot that is embedded in a release, or cached from an earlier build
//  3. zorilla-pilot or zorilla, next to the program or on the PATH
//  4. a new build with the go command, from the source of this module
//
// For other machines a build comes before an installed program, because its version is certain.
// Pilot and launcher must be of the same version of Zorilla.
//
// # Stability
//
// These packages have a stable API: launcher, gat, gat/iaas, gat/gattest, backends/all and
// pilot/jel. All others, including the packages below this one, may change in any release. This
// package has an alias for each of their types that its API uses. Such a type is stable, but its
// other name is not.
package launcher
