package record

import "maps"

// SaveUpdate saves the changes that the user has made to a run, for the next launcher. After an error the keys are
// unchanged.
func (k *Keys) SaveUpdate(run string, changes []RunUpdated) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	jobs := maps.Clone(k.Jobs)

	for _, c := range changes {
		if job, isSaved := k.Jobs[run]; isSaved && c.Change == ChangeJobs {
			job.Workers = c.Count
			k.Jobs[run] = job
		}
	}

	err := k.write()
	if err != nil {
		k.Jobs = jobs
	}
	return err
}
