// Package inplace moves the results of a run to where the program would have put them had it
// run on this machine: it is "--out .".
//
// Results come home to zorilla-RUN/task-N or worker-N as in any run. [Begin] notes when the run
// started; [Run.Put] moves the files from there when it has ended. Until then a [Preview] shows
// those of --live.
//
// The one rule: nothing is lost. A file that was edited since the start stays, and the new one
// lies beside it. Any other file that is replaced goes to zorilla-RUN/replaced. Files of one name
// that differ between tasks stay in their directories. Each file appears whole, in one step, and
// leaves its task's directory after that, so a Put that was killed, or found the disk full, can
// be repeated.
//
// Results come from sites, and a site must not get to run code here. So nothing is written where
// other programs take commands from by themselves (guard.go), nothing outside the project and the
// paths that the command names, and each script or program that changes is named (code.go).
package inplace
