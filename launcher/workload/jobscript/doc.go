// Package jobscript reads what a job script asks of its scheduler: the lines that begin with
// #SBATCH (Slurm), #PBS (PBS Professional, OpenPBS, Torque), #$ (Grid Engine) or #BSUB (LSF).
// Text goes in, a [Script] comes out; the package touches no file.
//
// It follows each scheduler's own rules, as the manual pages of sbatch, qsub and bsub give them.
// Lines after the first command do not count, except for Grid Engine. Of two lines that say the
// same thing the last one wins, but the first of two resources of PBS.
// Units of memory are powers of 1024. The tests submit scripts to a
// real Slurm, Grid Engine and OpenPBS and compare; LSF is by its manual alone.
//
// Each option becomes a [Directive] with one [Effect]: it is obeyed, is a name that only some
// clusters know, has no meaning here, or is refused. Nothing is dropped without a trace.
//
// [Uses] finds the files and variables that the script's commands name.
//
// What a script finds when it runs is in package pilot/compat/batchjob.
package jobscript
