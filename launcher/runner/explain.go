package runner

import (
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/failure"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// exitNotFound is the exit status of a shell that cannot find a program.
const exitNotFound = 127

// newExplainer returns the explainer for the failures of a job's program.
func newExplainer(job *workload.Job) *failure.Explainer {
	about := failure.Job{Env: job.Env, Mentions: func(string) bool { return false }}
	if job.Project != nil && !job.Submitted() { // the project of an sbatch job is scanned while the job runs
		about.Root, about.Mentions = job.Project.Root, job.Project.Contents.Sources.Mentions
	}
	return failure.NewExplainer(about)
}

// explainFailure emits a warning if the error output of a failed worker shows what its host lacks.
func (j *jobRun) explainFailure(e core.WorkerChanged) {
	if e.Result.Exit.OK() {
		return
	}

	dir := filepath.Join(j.out.Path, record.WorkerName(int(e.Key.Rank)))
	output := readEnd(filepath.Join(dir, string(record.Stderr)))
	if text := j.explainer.Explain(e.Result.Exit, output); text != "" {
		j.warned(e.Key.Rank, e.Peer.Site, text)
	}
}
