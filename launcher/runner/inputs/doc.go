// Package inputs turns the input files of a job into the file sets that its pilots fetch.
//
// A job sees its files as they were when it began, although the user may continue to edit them. A [Reader] therefore
// copies them into a snapshot, which outlives the launcher in [SnapshotFiles]. Two kinds of inputs are not in that
// snapshot: the [Late] files of a job from Zorilla's sbatch, and the [Remote] files that are stored at sites.
package inputs
