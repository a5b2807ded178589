// Package inplace applies the results of a run to the user's directory, as if the program had run
// there. It implements "--out ." and the end of each job of "zorilla slurm".
//
// Results arrive in zorilla-RUN/task-N or worker-N as in any run. [Begin] notes when the run
// started, and [Run.NoteInputs] which files were sent. [Run.Put] moves the results to their places
// when the run has ended. Until then a [Preview] shows the files of --live.
//
// # No data is lost
//
// A file that is replaced or removed goes to zorilla-RUN/replaced. A file stays as it is if it was
// edited since the start, or if the worker did not have it; the worker's version is put beside it.
// A path about which tasks disagree is not changed. Tasks disagree if they wrote different content,
// or if one removed what another wrote. A task that left a file alone disagrees with nobody, so
// each task of a sweep can remove its own input.
//
// Each file appears whole, in one step. It leaves its task's directory only after its new name is
// on the disk. A Put that was killed, lost power or found the disk full can therefore be repeated.
//
// # Trust
//
// Nothing is written or removed outside the project and the paths that the command names, or where
// version control and similar programs take commands from (guard.go). New or changed code from
// another machine stays in the output directory unless --output names it (code.go).
//
// No list of file types is complete: any data file is code to a program that evaluates it, as with
// a pickle. "--out ." therefore trusts the sites with the files that it puts in place.
// "zorilla slurm" trusts them with code too, because one job often builds what the next one runs.
// Code that is put in place is named in a warning.
package inplace
