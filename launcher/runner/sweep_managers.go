package runner

import (
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// manage saves the state that this launcher's successor could not derive from the command, if another launcher
// can take the sweep over.
func (s *sweepRun) manage(spec *job.Spec) error {
	j := s.j
	if !s.resumable() {
		return nil
	}
	keys := j.keys
	spec.Epoch = keys.Epoch
	if !isLaterPass(j) {
		spec.Sweep.Earlier = j.session.EarlierSites()
	}
	if !j.job.Resume {
		command, err := j.encodeSaved()
		if err != nil {
			return err
		}
		return keys.Add(j.name, record.SavedSweep{
			Job:      j.jobID,
			Env:      j.job.Env,
			Stdin:    j.job.Stdin,
			Packages: j.job.Packages.Digest(),
			Command:  command,
			Secret:   j.secret,
		})
	}
	if keys.Sweeps[j.name].Packages != j.job.Packages.Digest() {
		j.events.Emit(record.Warned{Text: "the packages have changed since the run began, and new pilots will get the new versions"})
	}
	return nil
}

// resumable reports whether another launcher could take the sweep over.
func (s *sweepRun) resumable() bool { return s.j.keys != nil && s.j.managed() && !s.j.job.Unlisted }
