package record

import (
	"maps"
	"slices"
)

// SaveUpdate saves the changes that the user has made to a run, for the next launcher. After an error the keys are
// unchanged.
func (k *Keys) SaveUpdate(run string, changes []RunUpdated) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	jobs := maps.Clone(k.Jobs)
	updates := k.Updates

	for _, c := range changes {
		if job, isSaved := k.Jobs[run]; isSaved && c.Change == ChangeJobs {
			job.Workers = c.Count
			k.Jobs[run] = job
		}
		if c.Site != "" {
			k.Updates = append(k.Updates, c)
		}
	}

	err := k.write()
	if err != nil {
		k.Jobs = jobs
		k.Updates = updates
	}
	return err
}

// SiteUpdates returns the changes of sites that [Keys.SaveUpdate] has saved, in order.
func (k *Keys) SiteUpdates() []RunUpdated {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.Updates)
}
