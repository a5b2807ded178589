// Package pbs is the dialect of PBS Professional and OpenPBS for package batch.
//
// It is tested against recordings of OpenPBS 23.06 and a fake that imitates it. It is tested against a
// real cluster only on machines that have OpenPBS, which no distribution packages. Torque is a different
// scheduler with commands of the same names. The dialect recognises and rejects it, with a hint to define
// a custom dialect.
//
// The dialect does not use qstat -F json: its output is invalid if a variable of any job contains a
// backslash, and a finished job makes the command fail. Instead, qselect lists the job IDs and the dialect
// parses the text of qstat -f for them, after joining folded lines. Each ID must appear either in that
// text or in an error message. Exit statuses are read only for finished jobs, and never for the parent of
// an array, where they are meaningless. A task that the server has forgotten shows those of its array.
//
// Job IDs have the form that qsub prints: 3.server, or 5[1].server for an array task.
package pbs
