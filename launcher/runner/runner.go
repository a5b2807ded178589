package runner

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults and bounds of a session that stays.
const (
	DefaultIdle      = 10 * time.Minute
	DefaultPilotTime = time.Hour      // that queues are asked for
	Unused           = 24 * time.Hour // without a job, after which a session ends by itself
	MaxJobs          = 200            // at a time; more wait. A node needs room for ended ones too, see [core.MaxJobs].
)

// staying is the part of a [Runner] that outlives jobs. The session's lock guards the last group.
type staying struct {
	control   *control.Server
	semaphore chan struct{}  // of jobs
	running   sync.WaitGroup // calls of RunJob
	down      *wishes
	done      chan struct{} // closed when result is set
	result    Result

	siteStates map[string]record.SiteChanged
	calls      int       // of RunJob that have not returned
	ended      int       // jobs
	lastUse    time.Time // by the wall clock, which runs through suspend
}

// Up starts a session that stays until [Runner.Down], and returns before the first pilot is there.
// When ctx ends the session
// goes down at once.
func Up(ctx context.Context, opts Config) (*Runner, error) {
	if len(opts.Sites) == 0 {
		return nil, errors.New("no sites")
	}
	size := opts.Size
	var s *Runner
	events := opts.Events
	opts.Events = func(e record.Event) {
		if s.tellJobs(e.Data); events != nil {
			events(e)
		}
	}
	s = newSession(opts)
	s.staying = staying{semaphore: make(chan struct{}, MaxJobs), down: newWishes(), done: make(chan struct{}),
		siteStates: make(map[string]record.SiteChanged), lastUse: time.Now().Round(0)}
	s.Name, s.Idle = cmp.Or(opts.Name, string(s.ID)), cmp.Or(opts.Idle, DefaultIdle)
	s.Supply.Stay(cmp.Or(size.Walltime, DefaultPilotTime))
	s.Cloud = &cloud.Account{Cap: opts.MaxCost, Job: cloud.Job{Wanted: size.wanted()}}
	if cache, err := packages.OpenCache(""); err == nil { // else the first job with packages tells it
		s.Installed = cache.Installed()
	}
	if opts.Name != "" && slices.ContainsFunc(s.Sites, session.Managed) {
		s.Keys = &record.Keys{Epoch: 1, Command: opts.Command}
	}
	notes := s.Size(size.needs())
	if err := sites.CapacityOf(size.wanted(), s.Sites, nil).Err(); err != nil {
		return nil, err
	}
	if err := s.Open(ctx, ""); err != nil {
		return nil, err
	}
	s.Events.Emit(record.RunStarted{App: "session " + s.Name, Sites: sites.Names(s.Sites)})
	if size.Walltime == 0 && slices.ContainsFunc(s.Sites, func(site *sites.Site) bool { return (site.Batch() || site.Look) && site.Walltime == 0 }) {
		notes = append(notes, record.Noted{Text: "queues are asked for an hour at a time; give --walltime to a run that must not be cut off, or here"})
	}
	for _, n := range notes {
		s.Events.Emit(n)
	}
	err := s.start()
	if err == nil {
		s.control, err = control.ServeRun(s.Run, control.RunActions{Cancel: s.Stop, Redial: s.Redial, Overlay: s.Overlay})
	}
	if err != nil {
		s.finish(err)
		return nil, err
	}
	go func() { // Wait waits for it
		select {
		case <-s.Stopping():
		case <-ctx.Done():
			s.Stop(true)
		}
		s.running.Wait()
		s.finish(nil)
	}()
	return s, nil
}

// Stop has the session cancel its jobs, gracefully or at once, and clean up. It does not wait.
func (s *Runner) Stop(now bool) {
	s.mu.Lock()
	s.down.make(false)
	s.down.make(now)
	s.mu.Unlock()
	s.cancel(now)
}

// Stopping returns a channel that is closed when the session takes no more jobs.
func (s *Runner) Stopping() <-chan struct{} { return s.down.graceful }

// Wait returns when the session has ended. The report lists what may be left at the sites.
func (s *Runner) Wait() Result {
	<-s.done
	return s.result
}

// Down is Stop and Wait.
func (s *Runner) Down(now bool) Result {
	s.Stop(now)
	return s.Wait()
}

// finish cleans up after the last job, and closes the session's record.
func (s *Runner) finish(err error) {
	defer close(s.done)
	s.close()
	end, dir := s.tellEnd(err), s.Run
	if s.Replicas != nil {
		s.Replicas.Store.Close() // what cannot be removed goes with the run's directory
	}
	s.closeRecord()
	s.result = Result{Run: dir.Name, Session: dir.Name, Outcome: end.Outcome, Exit: end.Exit, Err: err, State: dir.Path, Report: dir.Journal.Report(), Status: dir.Journal.Status()}
	s.result.Report.Leftovers = record.LeftoversOf(dir.Ledger.All(), s.ReasonOf)
}

// tellEnd tells the session's last event.
func (s *Runner) tellEnd(err error) record.RunEnded {
	end := record.RunEnded{Outcome: record.OutcomeOK, Wall: time.Since(s.Run.Ledger.Begun().Time).Seconds()}
	if err != nil {
		end.Outcome, end.Exit, end.Error = record.OutcomeSites, record.ExitSites, err.Error()
	}
	s.Events.Emit(end)
	return end
}

// closeRecord closes a record that the session shares with no job.
func (s *Runner) closeRecord() {
	s.Events.Close()
	if s.control != nil {
		s.control.Close()
	}
	s.Run.Operations.Flush()
	s.Run.Close()
}

// stopUnused ends a session that its user has forgotten, or can no longer reach.
func (s *Runner) stopUnused() {
	s.mu.Lock()
	unused := s.calls == 0 && time.Since(s.lastUse) > max(Unused, s.Idle)
	s.mu.Unlock()
	if _, err := os.Stat(s.Run.Path); unused || errors.Is(err, os.ErrNotExist) {
		s.Stop(false)
	}
}

// tellJobs passes what happens at the sites on to the users of all jobs.
func (s *Runner) tellJobs(e record.EventData) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch d := e.(type) {
	case record.SiteChanged:
		d.CoreHours = 0 // they are the session's
		s.siteStates[d.Site], e = d, d
	case record.PilotChanged, record.Warned, record.Noted:
	default:
		return
	}
	for _, j := range s.jobs {
		j.events.Emit(e)
	}
}

// Info is the state of a session that stays.
type Info struct {
	Name, Run   string
	Cores, GPUs int  // of a worker, as the session was asked for
	Remote      bool // some site is another machine
	Sites       []record.SiteChanged
	Pilots      []wire.Peer // that are up
	Jobs        []JobInfo   // that have not ended, oldest first
	Ended       int         // jobs
}

// JobInfo is the state of one job of a session.
type JobInfo struct {
	Run         string
	Command     []string
	Began       time.Time
	Workers     int  // that run
	Waits       bool // for more slots
	CoreSeconds float64
}

// Info returns the session's state.
func (s *Runner) Info() Info {
	info := Info{Name: s.Name, Run: string(s.ID), Cores: s.config.Size.Cores, GPUs: s.config.Size.GPUs, Pilots: s.Supply.Pilots()}
	info.Remote = len(s.SitesThat((*sites.Site).Local)) < len(s.Sites)
	s.mu.Lock()
	defer s.mu.Unlock()
	info.Sites, info.Ended = s.siteList(), s.ended
	for _, j := range s.jobs {
		one := JobInfo{Run: j.name, Command: j.job.CommandLine, Began: j.began, Waits: j.demand.Waits()}
		var used map[string]float64
		one.Workers, used = j.meter.Read(time.Now())
		for _, seconds := range used {
			one.CoreSeconds += seconds
		}
		info.Jobs = append(info.Jobs, one)
	}
	slices.SortFunc(info.Jobs, func(a, b JobInfo) int { return a.Began.Compare(b.Began) })
	return info
}

// siteList returns the latest event of each site that has had one. The lock is held.
func (s *Runner) siteList() (list []record.SiteChanged) {
	for _, site := range s.Sites {
		if state, ok := s.siteStates[site.Name]; ok {
			list = append(list, state)
		}
	}
	return list
}
