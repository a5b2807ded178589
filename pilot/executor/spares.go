package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/staging"
)

// The jobs of zorilla's sbatch each get the whole project, and most of it stays the same. The copy of a finished job is
// therefore brought up to date for the next one. Unlike overlayfs, that works on every host, and the job has a plain directory.

// spareLifetime is how long the copy of a finished job waits for another job. It takes space from the results of others.
const spareLifetime = time.Minute

// spareProjects holds those copies. A new one is made only while none waits, so there are never more than the number of
// jobs that have run at once. It is safe for concurrent use.
type spareProjects struct {
	mu       sync.Mutex
	waiting  map[*staging.Spare]*time.Timer
	removing sync.WaitGroup // counts the timers that have not been stopped
}

// mayUseSpare reports whether a worker may get the copy of an earlier one, and leave its own to a later one. Nothing passes
// to or from a job that is confined.
func mayUseSpare(w workerSettings, l *launch) bool {
	isConfined := l.plan.Root.IsIsolated() || l.plan.IsSandboxed() || l.x.watchdog != nil
	hasOwnDir := w.program.Once == nil && !w.isCommonDir
	return w.submitted() != nil && hasOwnDir && !isConfined
}

// finishWorkspace is [staging.Workspace.Finish] for a worker, and keeps its copy of the project if another may use it.
func finishWorkspace(ctx context.Context, w workerSettings, l *launch, sel staging.Selection) (staging.Moved, error) {
	if !mayUseSpare(w, l) || !hasRoom(l.x, &w.inputs.size, 1) {
		return w.space.Finish(ctx, sel)
	}

	moved, spare, err := w.space.FinishWithSpare(ctx, sel, l.x.Dir.Own("spare-"+rand.Text()[:8]))
	if spare != nil {
		l.x.spareProjects.add(spare)
	}
	return moved, err
}

// reuseProject gives the worker's new directory the project of an earlier worker, with its own inputs. It reports false,
// and does nothing, if there is none.
func reuseProject(ctx context.Context, w *workerSettings, l *launch) (bool, error) {
	if !mayUseSpare(*w, l) {
		return false, nil
	}
	spare := l.x.spareProjects.take()
	if spare == nil {
		return false, nil
	}
	if err := spare.MoveTo(w.dir.Own()); err != nil {
		l.attempt.log.Info("cannot use the files of an earlier job", "error", errors.Join(err, spare.Remove()))
		return false, nil
	}

	if err := enterWorkDir(w, l); err != nil {
		return true, err
	}
	return true, w.inputs.files.CopyOver(ctx, w.dir.Root(), spare)
}

func (p *spareProjects) add(spare *staging.Spare) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = make(map[*staging.Spare]*time.Timer)
	}

	p.removing.Add(1)
	p.waiting[spare] = time.AfterFunc(spareLifetime, func() {
		defer p.removing.Done()
		p.mu.Lock()
		delete(p.waiting, spare)
		p.mu.Unlock()
		spare.Remove() //nolint:errcheck // a leftover is removed with the session's directory
	})
}

// take returns a copy for the caller alone, or nil.
func (p *spareProjects) take() *staging.Spare {
	p.mu.Lock()
	defer p.mu.Unlock()
	for spare, expiry := range p.waiting {
		if expiry.Stop() {
			delete(p.waiting, spare)
			p.removing.Done()
			return spare
		}
	}
	return nil
}

// close removes all copies.
func (p *spareProjects) close() (err error) {
	for spare := p.take(); spare != nil; spare = p.take() {
		err = errors.Join(err, spare.Remove())
	}
	p.removing.Wait()
	return err
}
