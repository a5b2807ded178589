// Package workload describes what to run, and turns that description into a job.
//
//	flags, job script, sbatch, Python pool ──> [Spec] ── [Resolve] ──> [Job] ──> package runner
//
// A [Spec] is the user's request. It is plain data, and its zero values are the defaults. Zorilla's own front
// ends extend it to a [FullSpec]. [Machines] describes in the same way where to run. Both are saved with a
// run as a [Request], from which a rerun or a take-over starts.
//
// [Resolve] reads the local files and the environment of this process. It interprets the command, applies
// the directives of a job script, lists the tasks of a sweep, and finds the project and its packages. It
// starts nothing and writes nothing. Relative paths are resolved against Spec.Dir, not against the current
// directory.
//
// The packages below this one each do one part of that work: jobscript, tasks and project. Package
// launcher/internal/command interprets the command, and launcher/software finds the packages.
// On Windows, package winpath first converts the paths of the Spec.
package workload
