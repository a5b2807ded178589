// Package inplace applies the results of a run to the user's directory, as if the program had run there.
// It implements "--out ." and the end of each job of "zorilla slurm".
//
// Results arrive in zorilla-runs/RUN/task-N or worker-N as in any run. [Begin] records when the run started,
// and [Run.NoteInputs] which files were sent. [Run.Put] moves the results to their places when the run has
// ended.
//
// # No data is lost
//
// A file that is replaced or removed is moved to zorilla-runs/RUN/replaced. A file is left unchanged if it was
// edited since the start, or if the worker did not receive it. The worker's version is then stored beside
// it. A result of an earlier run is replaced even if the worker did not receive it; see [project.PlacedList].
//
// Only a task that has succeeded has results. The files of any other task remain in its directory, except for the log
// files of a job script.
//
// A path about which tasks disagree is not changed. Tasks disagree if they wrote different content, or
// if one removed a file that another wrote. A task that did not touch a file does not disagree with any
// other, so each task of a sweep can remove its own input.
//
// In both cases Put returns [ErrConflict]. It can be repeated when the user has resolved the conflict.
//
// Each file appears atomically. It is removed from its task's directory only after its new name is on
// disk. A Put that was killed, lost power or found the disk full can therefore be repeated.
//
// # Names that the file system treats as equal
//
// A result never replaces a file that has its name in another spelling (spelling.go). It is stored beside that file,
// unless the program has removed the file, as a rename does. Directories with such names are merged.
//
// # Trust
//
// Nothing is written or removed outside the project and the paths that the command names, or in places
// from which version control and similar programs read commands (guard.go). New or changed code from
// another machine remains in the output directory unless --return names it (code.go, and package codefile). In all these cases Put
// returns [ErrConflict] too, unless the files belong to a cache or an environment (omitted.go).
//
// Somebody else may have written the history and the task directories of a sweep. The history cannot make a run change
// a file outside the project, or a secret (scope.go). Files of a run that the state directory does not know count as
// coming from another machine.
//
// No list of file types is complete: any data file is code to a program that evaluates it, as with a
// pickle. "--out ." therefore trusts the sites with the files that it puts in place. "zorilla slurm"
// trusts them with code too, because one job often builds a program that the next one runs. Code that is
// put in place is named in a warning.
package inplace
