// Package e2e runs jobs for tests, on this machine and on the real hosts
// and clusters of [github.com/zorilla-grid/zorilla/backends/testbed], and disturbs them.
//
// A [Bench] is a user with a home directory, keys and a place for results. It runs
// jobs to their end, or starts them ([Live]) for a test that watches them; a [Child] is a
// launcher in a process of its own, which a test can kill.
//
// Suites that need real daemons are packages below this one, each short enough to run by
// itself in some minutes: hosts, odd (hosts that are so), faults, clusters, and numbers
// for benchmarks. What needs none is tested in package launcher.
//
// The package is for tests only.
package e2e
