package hub

import (
	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
)

// reserve reserves room for a result set of a job. The job's store exists until release is called.
func (ho *holder) reserve(id wire.JobID, bytes int64) (j *heldJob, release func(), err error) {
	if j, err = ho.enter(id); err != nil {
		return nil, nil, err
	}
	settle, err := j.lease.promise(bytes)
	if err != nil {
		ho.leave(j)
		return nil, nil, err
	}
	return j, func() {
		settle()
		ho.leave(j)
	}, nil
}

// enter returns the state that takes a job's next bundle, which it creates if necessary. The caller must call [holder.leave].
func (ho *holder) enter(id wire.JobID) (*heldJob, error) {
	ho.mu.Lock()
	defer ho.mu.Unlock()

	var j *heldJob
	if list := ho.jobs[id]; len(list) > 0 {
		j = list[len(list)-1]
	}
	if j == nil || j.lease.isLarge() {
		l := ho.storage.newLease(contentResults)
		files, err := l.openStore(ho.ctx, id)
		if err != nil {
			l.end()
			return nil, err
		}
		j = &heldJob{
			id:         id,
			lease:      l,
			store:      files,
			index:      held.NewIndex(l.dir, files, id, ho.disk),
			delivering: semaphore.NewWeighted(maxDelivering),
			bundles:    make(map[wire.BundleID]*heldBundle),
		}
		ho.jobs[id] = append(ho.jobs[id], j)
	}
	j.users++
	return j, nil
}
