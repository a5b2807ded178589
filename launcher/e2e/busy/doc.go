// Package busy compares a sweep with a job array, on real schedulers that have limits and other users.
//
// Each contender gets a [Site] of its own, started from the same [Cluster], and runs the same [Sweep] there. The tasks only
// sleep, so several comparisons can run side by side; a [Turnstile] keeps their starts apart. A [Result] has the time, the
// charge and the load on the scheduler, and a [Target] compares two results.
//
// The tests of this package generate clusters from seeds. Package benchmarks has the fixed ones.
package busy
