package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// A SavedJob is a job as its first launcher resolved it. Resolving the command again could give a
// different job, or fail, if the user has edited or removed files.
type SavedJob struct {
	Job workload.Job // the job, with its Sweep and Request fields cleared
	App runtimes.App

	inputs *snapshotIndex
}

// canBeTakenOver reports whether another launcher could take the job over.
func (j *jobRun) canBeTakenOver() bool { return j.keys != nil && j.managed() && !j.job.Unlisted }

// prepareTakeOver saves the state that this launcher's successor could not derive from the command. In a successor,
// it adds the state of the earlier launchers to spec.
func (j *jobRun) prepareTakeOver(spec *job.Spec) error {
	if !j.canBeTakenOver() {
		return nil
	}
	spec.Epoch = j.keys.Epoch
	if j.sweep != nil && !isLaterPass(j) {
		spec.Sweep.Earlier = j.session.EarlierSites()
	}

	if j.job.Resume {
		if j.keys.Jobs[j.name].Packages != j.job.Packages.Digest() {
			j.events.Emit(record.Warned{Text: "the packages have changed since the run began, and new pilots will get the new versions"})
		}
		if j.sweep == nil {
			j.gang.restore(j, spec)
		}
		return nil
	}

	command, err := j.encodeSaved()
	if err != nil {
		return err
	}
	saved := record.SavedJob{
		Job:      j.jobID,
		Sweep:    j.sweep != nil,
		Env:      j.job.Env,
		Stdin:    j.job.Stdin,
		Packages: j.job.Packages.Digest(),
		Command:  command,
		Secret:   j.secret,
	}
	if j.sweep != nil {
		return j.keys.Add(j.name, saved)
	}
	j.gang.saveSoon(j, saved, spec.Program.SiteInputs)
	return nil
}

// encodeSaved encodes the job for [ReadSavedJob].
func (j *jobRun) encodeSaved() ([]byte, error) {
	saved := SavedJob{Job: j.job, App: j.app}
	// Omit the sweep and the request, which are saved in a separate file.
	saved.Job.Sweep, saved.Job.Request = nil, workload.Request{}
	saved.Job.Unsent, saved.Job.Remarks, saved.Job.Warnings = nil, nil, nil
	saved.Job.OnEnd = "" // omit the --on-end command, which may contain a secret and is saved in a separate file
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(saved); err != nil {
		return nil, fmt.Errorf("save the state of the run: %w", err)
	}
	return b.Bytes(), nil
}

// ReadSavedJob returns the job of a run that can be taken over, with the inputs that it began
// with. The result is nil if the run has not saved them.
func ReadSavedJob(run record.RunInfo) *SavedJob {
	keys, err := record.ReadKeys(filepath.Join(filepath.Dir(run.Path), run.Owner()))
	if err != nil {
		return nil
	}
	saved, entry := new(SavedJob), keys.Jobs[run.Header.Run]
	if gob.NewDecoder(bytes.NewReader(entry.Command)).Decode(saved) != nil {
		return nil
	}
	if saved.inputs, err = readSnapshotIndex(snapshotPath(run.Path, snapshotIndexName, entry.Sweep)); err != nil {
		return nil
	}
	job := &saved.Job
	if job.Packages == nil {
		return saved
	}
	if now, err := software.Find(job.PackagesFrom); err == nil && now.Digest() == job.Packages.Digest() {
		job.Packages = append(now, job.Packages.Fallbacks()...)
		return saved
	}
	job.Packages.Delegate(func(_ context.Context, _ wire.Digest, platform string, _ []string) error { // the cache has the packages for the platforms seen so far
		return hint.Errorf(fmt.Errorf("the packages have changed since the run began, and the original ones are not cached for %s", platform),
			"restore the file that lists the packages")
	})
	return saved
}

// mayHaveResultsAtSites reports whether another launcher could still finish a job that has failed because of its
// sites. For a gang that is true only after a take-over, which may have failed to log in.
func (j *jobRun) mayHaveResultsAtSites() bool {
	return j.sweep != nil || j.job.Resume && j.gang.unfinished(j.job.Workers)
}
