// Package e2e helps tests to run jobs and inject faults, on this machine and on the real hosts and
// clusters of [github.com/zorilla-grid/zorilla/backends/testbed].
//
// A [Bench] represents a user with a home directory, keys and a directory for results. It runs a job to
// completion, or starts it as a [Live] run that a test can watch. A [Child] describes a launcher in a
// separate process, which a test can kill.
//
// The suites that need real daemons are subpackages, each of which takes a few minutes: hosts, unusualhosts,
// faults, neighbours (hostile users of a host) and clusters. The suites clouds, page and distributed (programs
// such as PyTorch and Dask) run only through .ci/suites. Package benchmarks measures the figures in the README.
//
// The suites do not depend on the wording of messages. They check states, codes and error classes, and the
// data that a message must contain, such as a host, a path or a flag.
//
// The package is for tests only.
package e2e
