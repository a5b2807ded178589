package inputs

import "github.com/zorilla-grid/zorilla/launcher/workload"

// UsesPythonPath reports whether a job's program may depend on the exact value of PYTHONPATH. Any mention counts, also
// in a makefile, because a wrong yes only leaves Python's output unbuffered.
func UsesPythonPath(job *workload.Job) bool {
	project := job.Project
	if job.Submitted() { // the project of an sbatch job is scanned when the job starts
		project = nil
	}
	return job.ReadsPythonPath || project.SourcesWith(job.TypedCommand(), programFiles(job)).Mentions("PYTHONPATH")
}
