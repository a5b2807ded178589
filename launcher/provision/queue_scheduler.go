package provision

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	hostload "github.com/zorilla-grid/zorilla/pilot/host/load"
)

// A scheduler runs the commands of a site's batch scheduler. It limits their time, records new jobs in the ledger, and
// warns the user if the scheduler is slow. It is safe for concurrent use.
type scheduler struct {
	site    *sites.Site
	login   *login
	ledger  siteLedger
	status  *reporter
	log     *slog.Logger
	jobName string        // the name of the session's jobs
	poll    time.Duration // see [Config].Poll
	expire  func()        // invalidates the cached listing of the queue
	ending  func() bool   // reports whether the session is ending, which makes warnings needless

	reportedSilence atomic.Bool // the user was warned that the scheduler does not respond
}

func newScheduler(s *Site) *scheduler {
	return &scheduler{
		site:    s.config,
		login:   s.login,
		ledger:  s.ledger,
		status:  s.status,
		log:     s.log,
		jobName: jobName(s.cfg.Session),
		poll:    s.cfg.Poll,
		expire:  func() { s.deps.Polls.Expire() },
		ending:  func() bool { return s.ending() || s.owner.life.Err() != nil },
	}
}

// describe asks the scheduler about its queues and nodes. A scheduler that refuses to answer is used anyway.
func (s *scheduler) describe(ctx context.Context) gat.QueueInfo {
	ctx, cancel := s.login.WithTimeout(ctx)
	defer cancel()
	defer s.expectAnswer(ctx)()

	info, err := s.login.Describe(ctx)
	if err != nil {
		s.log.Info("cannot list the scheduler's queues and nodes", "error", err)
	}
	return info
}

// resources returns the resources that each pilot requests. It includes those names from the user's job script, such
// as its queue and account, that the scheduler knows, and reports them to the user. The result gpusChosen reports that
// the scheduler grants GPUs of the requested model.
func (s *scheduler) resources(ctx context.Context, request *sites.PilotRequest, info gat.QueueInfo) (r gat.Resources, gpusChosen bool, err error) {
	r = pilotResources(request)
	names := request.Names
	if request.GPUModel != "" && request.GPUs > 0 {
		model, ok := schedulerModel(info.GPUModels, request.GPUModel)
		if !ok && !request.FromScript { // a script's model may be the name at another cluster, so let the pilots check it
			err := fmt.Errorf("the cluster has %w %s, only %s", host.ErrNoGPUModel, request.GPUModel, strings.Join(info.GPUModels, ", "))
			return r, false, gat.AtSite(s.site.Name, hint.Errorf(err, "use --gpus %s:N, or --gpus N for any model", info.GPUModels[0]))
		}
		names = append(slices.Clip(names), gat.Name{Kind: gat.GPUName, Value: model, Scheduler: s.site.Kind.Queue})
	}
	if len(names) == 0 {
		return r, false, nil
	}

	// Without an answer nothing is submitted, because the wrong queue or account might be charged.
	ctx, cancel := s.login.WithTimeout(ctx)
	defer cancel()
	defer s.expectAnswer(ctx)()
	named, known, err := s.login.AddNames(ctx, r, names)
	if err == nil {
		r = named
	} else if !errors.Is(err, gat.ErrCannot) {
		return r, false, err
	}

	gpusChosen = slices.ContainsFunc(known, func(n gat.Name) bool { return n.Kind == gat.GPUName })
	s.status.note(namesText(request.Names, known))
	return r, gpusChosen, nil
}

// schedulerModel returns the scheduler's name for a model of GPU, given all its names, or else the model itself.
// It reports false if the scheduler is known to have no such GPU.
func schedulerModel(names []string, model string) (string, bool) {
	i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, model) })
	if i < 0 {
		i = slices.IndexFunc(names, func(name string) bool { return hostload.IsModel(name, model) })
	}
	if i < 0 {
		return model, len(names) == 0 || slices.Contains(names, "")
	}
	return names[i], true
}

// submit records a submission in the ledger, and then makes it. With an error, some jobs may have been submitted.
func (s *scheduler) submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	seq, err := s.ledger.Add(record.KindJob, "", record.Details{Name: spec.Name})
	if err != nil {
		return nil, err
	}

	answered := s.expectAnswer(ctx)
	ids, err := s.login.Submit(ctx, spec)
	answered()

	isRejected := err != nil && gat.ClassOf(err) != gat.Transient && ctx.Err() == nil
	switch {
	case len(ids) > 0:
		err = errors.Join(err, s.ledger.Confirm(seq, func(w *record.Details) { w.Jobs = jobTexts(ids) }))
	case isRejected:
		err = errors.Join(err, s.ledger.Remove(seq, "rejected by the scheduler"))
	}
	return ids, err
}

// recordFound adds jobs that are already in the queue to the ledger.
func (s *scheduler) recordFound(ids []gat.JobID) error {
	if len(ids) == 0 {
		return nil
	}
	return s.ledger.addExisting(record.KindJob, "", record.Details{Name: s.jobName, Jobs: jobTexts(ids)})
}

func jobTexts(ids []gat.JobID) (texts []string) {
	for _, id := range ids {
		texts = append(texts, string(id))
	}
	return texts
}

// The timing of queries to the scheduler, and of cancelling batch jobs.
const (
	cancelRetryDelay = 10 * time.Second        // the delay after a failed cancellation
	slowAnswer       = 10 * time.Second        // the user is warned if the scheduler has not answered for this long
	firstQueryDelay  = 3500 * time.Millisecond // delay before the first query for a job's state; an idle scheduler has started the job by then
)

// watch passes the states that the scheduler reports for new jobs to update. The first states may come only with the next
// regular poll, unless needsAnswer asks for an extra one.
func (s *scheduler) watch(ctx context.Context, ids []gat.JobID, needsAnswer func() bool, update func(gat.JobStatus)) {
	if s.poll == 0 && !s.site.Kind.Containers {
		// Delay the first query until the job has probably started, because the second may come only a
		// minute later.
		if !backoff.Sleep(ctx, firstQueryDelay) {
			return
		}
		if needsAnswer() {
			s.pollNow(ctx, ids, update)
		}
	}

	silent := false
	for st, err := range s.login.Watch(ctx, ids...) {
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			update(st)
		case !silent:
			s.log.Info("the scheduler does not respond", "error", err)
			s.unanswered("the scheduler does not respond, retrying: " + shortLine(err).String())
		}
		silent = err != nil
	}
}

// pollNow passes the present states of jobs to update. The regular polls report any error.
func (s *scheduler) pollNow(ctx context.Context, ids []gat.JobID, update func(gat.JobStatus)) {
	ctx, cancel := s.login.WithTimeout(ctx)
	defer cancel()

	s.expire()
	listing, _ := s.login.Status(ctx, ids...)
	for _, st := range listing {
		update(st)
	}
}

// cancel cancels jobs that are no longer wanted. It retries until it succeeds or ctx ends.
func (s *scheduler) cancel(ctx context.Context, ids []gat.JobID) {
	for ctx.Err() == nil {
		cctx, done := s.login.WithTimeout(ctx)
		err := s.login.Cancel(cctx, ids...)
		done()
		if err == nil {
			return
		}
		s.log.Info("cannot cancel jobs", "error", err)
		backoff.Sleep(ctx, cancelRetryDelay)
	}
}

// expectAnswer warns the user if the scheduler is slow. The caller calls the returned function when
// the answer has arrived.
func (s *scheduler) expectAnswer(ctx context.Context) (answered func()) {
	timer := timing.AfterFunc(ctx, slowAnswer, func() {
		s.unanswered(fmt.Sprintf("the scheduler has not responded for %v; still waiting, for up to %s", slowAnswer, format.FormatDuration(s.site.StartTimeout())))
	})
	return func() { timer.Stop() }
}

// unanswered warns the user, once, that the scheduler does not answer.
func (s *scheduler) unanswered(text string) {
	if !s.reportedSilence.Swap(true) && !s.ending() {
		s.status.warn(text)
	}
}
