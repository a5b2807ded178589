// Package jobscript parses the scheduler directives of a job script: the lines that begin with #SBATCH
// (Slurm), #PBS (PBS Professional, OpenPBS, Torque), #$ (Grid Engine) or #BSUB (LSF). It turns text into a
// [Script], and does not access files.
//
// It follows each scheduler's own rules, as documented in the manual pages of sbatch, qsub and bsub.
// Directives after the first command are ignored, except for Grid Engine. If two lines set the same
// option, the last one wins, except that PBS uses the first of two requests for a resource. Units of
// memory are powers of 1024. The tests compare the results with a real Slurm, Grid Engine and OpenPBS.
// Support for LSF is based only on its manual.
//
// Each option becomes a [Directive] with one [Effect]: it is applied, it is a name that only some clusters
// know, it has no meaning in Zorilla, or it is refused. No option is dropped silently.
//
// [Uses] finds the files and variables that the script's commands name. [Implied] describes a command that has no
// directives, but reads the variables of a scheduler.
//
// Package pilot/compat/batchjob provides the environment of a running script.
package jobscript
