package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// Defaults and limits of [Up].
const (
	defaultIdle      = 10 * time.Minute // how long a pilot waits for the next job
	defaultPilotTime = time.Hour        // the wall time requested from queues
	unusedTimeout    = 24 * time.Hour   // a session ends by itself after this time without a job
)

// Up starts a session that takes jobs until [Runner.Stop]. It returns before the first pilot is up.
// When ctx ends, the session goes down at once.
func Up(ctx context.Context, cfg Config) (*Runner, error) {
	if len(cfg.Sites) == 0 {
		return nil, errors.New("the session has no sites")
	}

	id := string(session.NewID())
	begun := record.Header{Run: id, Name: cmp.Or(cfg.Name, id), Time: time.Now().Round(0)}
	pilots := pilotsForAnyJob(&cfg)
	notes := provision.SizeNotes(cfg.Sites, pilots.Needs)
	if err := sites.CapacityOf(pilots.Needs, provision.Requests(cfg.Sites, pilots.Needs)).Err(); err != nil {
		return nil, err
	}

	jobs := newJobTable()
	rec, err := createRecord(&cfg, begun, "", bothOf(jobs.forward, cfg.Events))
	if err != nil {
		return nil, err
	}

	rec.events.Emit(record.RunStarted{App: "session " + begun.Name, MaxCost: cfg.MaxCost.Dollars(), Sites: sites.Names(cfg.Sites)})
	if err := (workload.Request{Machines: cfg.Request}).Save(rec.dir.Path); err != nil {
		rec.events.Emit(record.ErrorWarning("", fmt.Errorf("cannot save the sites of this session for zorilla attach: %w", err)))
	}
	for _, n := range notes {
		rec.events.Emit(n)
	}
	if cfg.Request.Size.Walltime == 0 && slices.ContainsFunc(cfg.Sites, getsDefaultWalltime) {
		rec.events.Emit(record.Noted{Text: hint.Add("pilots in queues request one hour at a time", "for longer jobs, add --walltime to zorilla up or zorilla run")})
	}

	r, err := newRunner(ctx, cfg, pilots, rec, jobs)
	if err != nil {
		rec.emitEnd(err)
		rec.closeRecord(nil)
		return nil, err
	}

	var server *control.Server
	err = r.startSites()
	if err == nil {
		server, err = r.serveControl(rec.dir, "", r.Stop, nil)
	}
	if err != nil {
		r.finish(nil, err)
		return nil, err
	}

	go func() { // Runner.Wait waits for this goroutine
		r.awaitStop(ctx)
		r.calls.Wait()
		r.finish(server, nil)
	}()
	return r, nil
}

// pilotsForAnyJob describes the pilots of a session whose jobs are not known in advance.
func pilotsForAnyJob(cfg *Config) session.Pilots {
	size := cfg.Request.Size
	needs := sites.SessionNeeds(size)
	idle := cmp.Or(cfg.Request.Idle, defaultIdle)
	pilots := session.Pilots{
		Needs:            needs,
		Idle:             idle,
		Grows:            size.Workers == 0,
		Walltime:         cmp.Or(size.Walltime, defaultPilotTime),
		RequiredWalltime: size.Walltime,
		JobNetwork:       true,
		Placement:        cfg.Placement,
		Cloud:            &cloud.Account{Cap: cfg.MaxCost, Job: needs, Idle: idle, Lease: cfg.leases().Worker},
	}
	pilots.PackageDir, _ = software.InstallDir("") // the first job with packages reports the error
	return pilots
}

// getsDefaultWalltime reports whether a site may have a queue, and sets no wall time itself.
func getsDefaultWalltime(site *sites.Site) bool {
	return provision.TraitsOf(site).MayQueue && site.Walltime == 0
}

// awaitStop returns when the session accepts no more jobs. It stops the session itself if ctx is done, if
// the session has been unused for too long, or if its state directory was removed, so that the user can no
// longer reach it.
func (r *Runner) awaitStop(ctx context.Context) {
	ticker := timing.NewTicker(ctx, time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-r.stopping:
			return
		case <-ctx.Done():
			r.Stop(true)
		case <-ticker.C:
			_, err := os.Stat(r.dir.Path)
			if errors.Is(err, os.ErrNotExist) || r.unused() {
				r.Stop(false)
			}
		}
	}
}

// unused reports whether the session has had no job for longer than both unusedTimeout and the pilots'
// idle time.
func (r *Runner) unused() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.active == 0 && time.Since(r.lastUse) > max(unusedTimeout, r.cfg.Request.Idle)
}

// finish cleans up after the last job, closes the record and sets the result.
func (r *Runner) finish(server *control.Server, err error) {
	defer close(r.done)
	r.down()
	r.forgetEndedJobs()
	end := r.emitEnd(err)
	r.closeRecord(server)
	receipt.Update(r.state, r.dir.Name)

	dir := r.dir
	r.result = Result{
		Run:     dir.Name,
		Session: dir.Name,
		Outcome: end.Outcome,
		Exit:    end.Exit,
		Err:     err,
		State:   dir.Path,
		Report:  dir.Journal.Report(),
		Status:  dir.Journal.Status(),
	}
	r.result.Report.Leftovers = r.session.Leftovers()
}

// Stop cancels all jobs, gracefully or at once, and then takes the session down. It does not wait.
func (r *Runner) Stop(now bool) {
	r.mu.Lock()
	if !closed(r.stopping) {
		close(r.stopping)
	}
	r.mu.Unlock()
	for _, j := range r.jobs.all() {
		j.cancel(now)
	}
}

// Stopping returns a channel that is closed when the session accepts no more jobs.
func (r *Runner) Stopping() <-chan struct{} { return r.stopping }

// Wait returns when the session has ended. The report lists the resources that may remain at the sites.
func (r *Runner) Wait() Result {
	<-r.done
	return r.result
}

// Down calls Stop and Wait.
func (r *Runner) Down(now bool) Result {
	r.Stop(now)
	return r.Wait()
}
