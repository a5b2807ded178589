// Package e2e helps tests to run jobs and inject faults, on this machine and on the real hosts and
// clusters of [github.com/zorilla-grid/zorilla/backends/testbed].
//
// A [Bench] represents a user with a home directory, keys and a directory for results. It runs a job to
// completion, or starts it as a [Live] run that a test can watch. A [Child] describes a launcher in a
// separate process, which a test can kill.
//
// The suites that need real daemons are subpackages, each of which takes a few minutes: hosts, odd
// (unusual hosts), faults, clusters, and numbers (benchmarks). Tests that need no daemons are in package
// launcher.
//
// The package is for tests only.
package e2e
