// Package blame decides whether tasks fail because of their host or by their own fault. Sweeps and the Python pool
// both use it. It is pure: the caller reports how each attempt ended, and carries out the verdicts.
//
// A broken host fails its tasks quickly, so it always has room for more and would consume all of them. An exit status
// does not show that the host is the cause, so the [Judge] compares hosts:
//
//   - A task is at fault if it fails on a host where a task that starts later succeeds.
//   - A host is suspected after several consecutive failures, or if its last task fails. Two or three of its failed
//     tasks then run on other hosts. The host is paused meanwhile.
//   - The host is at fault if two of those tasks succeed. All its undecided failures are then repeated, and do not
//     count as retries. One flaky task therefore never convicts a host.
//   - If they fail there too, the host continues. It is not suspected again until it has failed twice as many tasks.
//
// A paused host is probed with single tasks at growing intervals, and its first success ends the pause.
//
// Nothing is paused or repeated while there is no other host to compare with. Tasks on a single host therefore run
// exactly as often as the user has asked.
package blame
