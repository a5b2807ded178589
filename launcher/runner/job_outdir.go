package runner

import (
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
)

// createOut creates the output directory of a job that continues no other. A job that repeats a single command uses the
// directory of --out again.
func (j *jobRun) createOut() (*record.Out, error) {
	aside := path.Join(record.ReplacedDir, "before-"+j.name)
	if j.job.HasSiteOut() && len(j.job.Request.Spec.Repeats) > 0 { // the hub moves them when it opens the directory
		j.job.Remarks = append(j.job.Remarks, "any earlier results move to "+format.Shown(j.job.SiteOut.String()+"/"+aside))
	}

	dir := j.job.Path(j.job.Out)
	isReused := j.job.Out != "" && slices.ContainsFunc(j.job.Request.Spec.Repeats, func(run string) bool { return record.HasRun(dir, run) })
	if !isReused {
		return record.CreateOut(j.job.Dir, dir, j.name, j.job.Umask)
	}

	out, err := record.LockOut(dir, j.job.Umask)
	if err != nil {
		return nil, err
	}
	if err := moveResults(out, aside); err != nil {
		out.Close()
		return nil, fmt.Errorf("cannot move the earlier results in %s: %w", dir, err)
	}
	j.job.Remarks = append(j.job.Remarks, "moved the earlier results to "+format.Shown(path.Join(j.job.Out, aside)))
	return out, nil
}

// moveResults moves the results, checkpoints and reports of a run that is not a sweep to a subdirectory.
func moveResults(out *record.Out, to string) error {
	entries, err := fs.ReadDir(out.Root.FS(), ".")
	if err != nil {
		return err
	}
	if err := out.Umask.MkdirAll(out.Root, to, 0o777); err != nil {
		return err
	}

	for _, e := range entries {
		name := e.Name()
		isResult := staging.IsWorkerName(name) || name == checkpoints.DirName || record.IsReport(name)
		if !isResult {
			continue
		}
		if err := out.Root.Rename(name, path.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}
