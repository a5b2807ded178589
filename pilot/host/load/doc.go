// Package load measures how much of a host other programs use, so that a pilot on somebody's workstation
// takes only the idle resources.
//
// [ReadSample] samples the CPU time of this host. [Meter], which is pure, turns the samples into the number of
// cores that other programs use. It reacts slowly enough to ignore short bursts of activity. The user's
// pilots and their workers, of any session, do not count as other programs. Neither do processes with a
// low priority, because they yield their cores to a worker.
package load
