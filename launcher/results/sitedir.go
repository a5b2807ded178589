package results

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// Times for the requests to the hub of a [SiteDir].
const (
	hubTimeout    = 10 * time.Minute // how long requests are repeated while the hub does not answer
	answerTimeout = 30 * time.Second // for a request that moves no files
	reopenEvery   = 5 * time.Second  // interval between the checks for a new hub
)

// SiteConfig describes the directory of "--out SITE:/PATH".
type SiteConfig struct {
	Path sites.Path
	Job  wire.JobID
	Open wire.OpenOut // describes the directory to the hub

	Agent   *agent.Agent
	Hub     func(context.Context) (wire.NodeID, error) // waits until the site has a hub
	Holders Holders
	Events  *record.Emitter
}

// A SiteDir is an output directory at a site. The hub of that site downloads the results into it, directly from their
// holders. It is safe for concurrent use.
type SiteDir struct {
	cfg       SiteConfig
	unmatched *unmatchedGlobs

	open      context.Context // ends with Close
	close     context.CancelFunc
	reopening sync.WaitGroup

	opening  sync.Mutex
	openedAt wire.NodeID // the hub that knows the directory; zero if none does

	placing sync.Mutex // orders the attempts of workers

	wasOpened, warnedFull, warnedCode atomic.Bool
}

// NewSiteDir returns the directory that cfg describes. It does not contact the site. The caller must close it.
func NewSiteDir(cfg SiteConfig) *SiteDir {
	d := &SiteDir{cfg: cfg, unmatched: newUnmatchedGlobs(cfg.Open.Accepted, cfg.Open.Sweep)}
	d.open, d.close = context.WithCancel(timing.Background(cfg.Agent.System().Timers()))
	return d
}

// A SiteError reports that an output directory at a site cannot be written. The results remain at their holders.
type SiteError struct {
	Fault wire.OutFault // [wire.OutSource] if the hub did not answer
	error
}

// Unwrap returns the cause.
func (e *SiteError) Unwrap() error { return e.error }

// failure returns the error for a fault of the directory.
func (d *SiteDir) failure(fault wire.OutFault, cause error) error {
	return &SiteError{fault, fmt.Errorf("cannot write results to %v: %w", d.cfg.Path, cause)}
}

// Open creates the directory. Until Close, it also makes the directory known to each new hub of the site, which needs that
// when this machine is away.
func (d *SiteDir) Open(ctx context.Context) error {
	if _, err := d.call(ctx, nil); err != nil {
		return err
	}
	d.reopening.Go(func() {
		for backoff.Sleep(d.open, reopenEvery) {
			d.call(d.open, nil) //nolint:errcheck // the next request for results gets the error too
		}
	})
	return nil
}

// Close makes all requests fail. It leaves the directory as it is.
func (d *SiteDir) Close() {
	d.close()
	d.reopening.Wait()
}

// call opens the directory at the site's current hub, and sends that hub the request that build returns, if build is not
// nil. It repeats both until a hub answers. The error is a [*SiteError], unless the holder of a set is at fault.
func (d *SiteDir) call(ctx context.Context, build func(hub wire.NodeID) *wire.OutRequest) (*wire.OutReply, error) {
	if err := d.open.Err(); err != nil {
		return nil, d.failure(wire.OutSource, ErrRunEnded)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(d.open, cancel)()

	var waited time.Duration // summed over the tries, so that a sleep of this machine hardly counts
	for pause := writeBackoff.First / 4; ; pause = min(2*pause, reopenEvery) {
		hub, err := d.cfg.Hub(ctx)
		if err != nil {
			return nil, d.failure(wire.OutSource, err)
		}

		tried := time.Now()
		reply, err := d.openAt(ctx, hub)
		if err == nil && reply.Error != "" {
			return nil, d.failure(cmp.Or(reply.Fault, wire.OutRefused), errors.New(reply.Error))
		}
		if err == nil && build != nil {
			reply, err = d.send(ctx, hub, build(hub))
		}
		switch {
		case err == nil && reply.Error == "":
			return reply, nil
		case err == nil && reply.Fault == wire.OutSource:
			return nil, gat.SiteErrorf(d.cfg.Path.Site, "%s", reply.Error)
		case err == nil:
			return nil, d.failure(reply.Fault, errors.New(reply.Error))
		}

		waited += min(time.Since(tried), answerTimeout) + pause
		if waited > hubTimeout || !backoff.Sleep(ctx, pause) {
			return nil, d.failure(wire.OutSource, err)
		}
	}
}

// send sends one request. It has no timeout, because a download may take hours. The hub ends one that stalls, and the
// stream ends with the hub.
func (d *SiteDir) send(ctx context.Context, hub wire.NodeID, m *wire.OutRequest) (*wire.OutReply, error) {
	m.Job = d.cfg.Job
	return transport.Call[wire.OutReply](ctx, d.cfg.Agent, hub, wire.StreamOutDir, m)
}

// openAt opens the directory at a hub, unless that has been done.
func (d *SiteDir) openAt(ctx context.Context, hub wire.NodeID) (*wire.OutReply, error) {
	d.opening.Lock()
	defer d.opening.Unlock()
	if d.openedAt == hub {
		return new(wire.OutReply), nil
	}

	ctx, cancel := timing.WithTimeout(ctx, answerTimeout)
	defer cancel()
	reply, err := d.send(ctx, hub, &wire.OutRequest{Open: &d.cfg.Open})
	if err == nil && reply.Error == "" {
		d.openedAt = hub
		d.wasOpened.Store(true)
	}
	return reply, err
}

// retry calls write until the directory has room, or until stop is closed. It repeats other errors of the site's disk for
// [writeTimeout].
func (d *SiteDir) retry(ctx context.Context, stop <-chan struct{}, write func() error) error {
	began := time.Now()
	for pause := writeBackoff.First; ; pause = writeBackoff.Next(pause) {
		err := write()
		failed, ok := errors.AsType[*SiteError](err)
		switch {
		case ok && failed.Fault == wire.OutFull:
			if !d.warnedFull.Swap(true) {
				text := fmt.Sprintf("%v; the results wait on their hosts, and the program is not run again", err)
				advice := "make room there, or press Ctrl-C to get the commands that fetch the results"
				d.cfg.Events.Emit(record.Warned{Site: d.cfg.Path.Site, Text: hint.Add(text, advice)})
			}
		case !ok || failed.Fault != wire.OutUnwritable || time.Since(began) > writeTimeout:
			return err
		}

		select {
		case <-timing.After(ctx, pause):
		case <-stop:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// outSet describes a result set to the hub.
func (d *SiteDir) outSet(set *ResultSet, list []wire.TaskNumber) *wire.OutSet {
	m := &wire.OutSet{Job: d.cfg.Job, Root: set.Files.Root, Times: set.Files.Times}
	if rank := set.ID.Worker.Rank; set.ID.IsWorker() {
		m.Units = []wire.OutUnit{{Index: rank, Number: rank}}
	}
	for _, t := range list {
		m.Units = append(m.Units, wire.OutUnit{Index: t.Index, Number: t.Number})
	}
	return m
}

// store has the hub download and sync a set. It returns a function that reports whether the hub has withheld a file of
// the set.
func (d *SiteDir) store(ctx context.Context, set *ResultSet, holder wire.NodeID) (func(name string) bool, error) {
	where, err := d.cfg.Holders.Locate(ctx, holder)
	trusted := err == nil && (where.Local || where.Site.Name == d.cfg.Path.Site)

	reply, err := d.call(ctx, func(hub wire.NodeID) *wire.OutRequest {
		d.allowReader(ctx, holder, hub)
		m := &wire.StoreOut{Set: *d.outSet(set, set.Tasks), Holder: holder, Hubs: d.cfg.Agent.HubsOf(holder), Trusted: trusted}
		return &wire.OutRequest{Store: m}
	})
	if err != nil {
		return nil, err
	}

	withheld := make(map[string]bool, len(reply.Withheld))
	for _, name := range reply.Withheld {
		withheld[string(name)] = true
		d.warnCode(string(name))
	}
	return func(name string) bool {
		for name != "." && !withheld[name] {
			name = path.Dir(name)
		}
		return name != "." || reply.More
	}, nil
}

// allowReader asks a holder to let a hub fetch its results. A failure does not matter if the hub has them already, and
// otherwise the hub reports it. The request is repeated for each set, because a holder forgets a job while it is idle.
func (d *SiteDir) allowReader(ctx context.Context, holder, hub wire.NodeID) {
	if holder == hub {
		return
	}
	ctx, cancel := timing.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _ = transport.Call[wire.Accepted](ctx, d.cfg.Agent, holder, wire.StreamReader, &wire.AllowReader{Job: d.cfg.Job, Hub: hub})
}

// warnCode warns, once for a job, of a file in a set that the hub has withheld.
func (d *SiteDir) warnCode(name string) {
	if d.warnedCode.Swap(true) {
		return
	}
	if d.cfg.Open.Sweep {
		_, name, _ = strings.Cut(name, "/")
	}
	text := fmt.Sprintf("scripts, programs and settings from other sites, such as %s, are stored on this machine instead of in %v",
		format.Shown(format.Shortened(name, 200)), d.cfg.Path)
	d.cfg.Events.Emit(record.Warned{Text: hint.Add(text, "add --return PATTERN to accept such files")})
}

// place makes directories of a stored set the final results, with the given links to inputs. It repeats the request if
// one cannot hold all links.
func (d *SiteDir) place(ctx context.Context, set *wire.OutSet, links []wire.OutLink) error {
	for {
		n := wire.FittingLinks(links)
		set.Links = links[:n]
		links = links[n:]
		_, err := d.call(ctx, func(wire.NodeID) *wire.OutRequest { return &wire.OutRequest{Place: set} })
		if err != nil || len(links) == 0 {
			return err
		}
	}
}

// End closes d, and removes the temporary files from the directory. If out is not nil, End also copies the records
// of the run from that local output directory, so that the directory at the site describes itself. For unfinished, see
// [wire.EndOut].
func (d *SiteDir) End(ctx context.Context, out *record.Out, unfinished bool) error {
	d.Close()
	if !d.wasOpened.Load() {
		return nil
	}

	last := NewSiteDir(d.cfg)
	defer last.Close()
	d.opening.Lock()
	last.openedAt = d.openedAt
	d.opening.Unlock()

	// The records may change during a long wait for the hub, so they are read only afterwards.
	if _, err := last.call(ctx, nil); err != nil {
		return err
	}

	m := &wire.EndOut{Unfinished: unfinished}
	rand.Read(m.Key[:])
	var readErr error
	if out != nil {
		var records *staging.Built
		records, readErr = staging.Build(ctx, recordFiles(out.Path), staging.BuildOptions{Adapt: protectRecords})
		if readErr == nil && records.Len() > 0 {
			m.Root = records.Root()
			m.Times = records.Name().Times
			d.cfg.Agent.Swarms().Export(m.Key, records.Set)
			defer d.cfg.Agent.Swarms().Withdraw(m.Key)
		}
	}

	_, err := last.call(ctx, func(wire.NodeID) *wire.OutRequest { return &wire.OutRequest{End: m} })
	return errors.Join(err, readErr)
}

// recordFiles returns the files of a local output directory that belong in the one at a site too. The hub has no other
// source for the stdout and stderr of workers.
func recordFiles(out string) (list []staging.Input) {
	var names []string
	if info, err := os.Lstat(filepath.Join(out, tasks.TableName)); err == nil && info.Mode().IsRegular() {
		names = append(names, tasks.TableName)
	}
	if info, err := os.Lstat(filepath.Join(out, record.RecordsDir)); err == nil && info.IsDir() {
		names = append(names, record.RecordsDir)
	}
	entries, _ := os.ReadDir(out) // the run reports an output directory that is gone
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "worker-") {
			names = append(names, path.Join(e.Name(), string(record.Stdout)), path.Join(e.Name(), string(record.Stderr)))
		}
	}

	for _, name := range names {
		list = append(list, staging.Input{Src: filepath.Join(out, name), Dst: name, Part: onlySiteRecords})
	}
	return slices.DeleteFunc(list, func(in staging.Input) bool {
		_, err := os.Lstat(in.Src)
		return err != nil
	})
}

// onlySiteRecords selects the entries of [record.RecordsDir] that are copied to a site. The others stay on this machine.
// For example, a patch has the content of the user's files, and a short secret in a setting can be guessed from its digest.
func onlySiteRecords(name string) staging.Part {
	run, file, isInRun := strings.Cut(name, "/")
	if wire.SessionID(run).Validate() != nil {
		return staging.None
	}

	isDigests := strings.HasSuffix(file, record.DigestsName) // the files of a take-over have a prefix
	isProvenance := file == record.ProvenanceName || file == record.TaskInputsName || isDigests
	isCopied := isProvenance || record.IsReport(file)
	if isInRun && !isCopied {
		return staging.None
	}
	return staging.Whole
}

// protectRecords makes the list of the inputs' digests readable only by its owner, because it includes private files.
// It does the same for a table that has the login or query of a URL.
func protectRecords(f staging.LocalFile) (staging.LocalFile, error) {
	isPrivate := strings.HasSuffix(f.Path, record.DigestsName)
	if filepath.Base(f.Path) == tasks.TableName {
		data, err := os.ReadFile(f.Path)
		isPrivate = err != nil || record.PublicText(string(data)) != string(data)
	}

	if isPrivate {
		f.Mode = 0o600
	}
	return f, nil
}

// storeAtSite stores a set in the output directory at a site, if the job has one, and restricts the request for this
// machine. It waits while that directory is full.
func (o *Outputs) storeAtSite(ctx context.Context, set *ResultSet, request *staging.ResultRequest) error {
	d := o.cfg.Site
	if d == nil || set.Saved {
		return nil
	}
	globs, err := glob.ParseList(d.cfg.Open.Wanted)
	if err != nil {
		return err
	}

	var isWithheld func(string) bool
	err = d.retry(ctx, o.abort, func() (err error) {
		isWithheld, err = d.store(ctx, set, o.holder(set))
		return err
	})
	if err != nil {
		return err
	}

	set.isWithheld = isWithheld
	isWanted := staging.LogsAnd(globs, d.cfg.Open.Sweep)
	request.Only = func(name string) bool {
		d.unmatched.record(name)
		return isWanted(name) || isWithheld(name)
	}
	if d.cfg.Open.Sweep {
		request.Listed = func(name string) {
			if !isWithheld(name) {
				set.AtSite = append(set.AtSite, name)
			}
		}
	}
	return nil
}

// PlaceAtSite makes the results of some tasks of a received set the final ones in the output directory at a site, if the
// job has one. It waits while that directory is full.
func (o *Outputs) PlaceAtSite(ctx context.Context, set *ResultSet, units []wire.OutUnit) error {
	d := o.cfg.Site
	if d == nil || len(units) == 0 {
		return nil
	}

	m := d.outSet(set, nil)
	m.Units = units
	return d.retry(ctx, o.abort, func() error { return d.place(ctx, m, set.links) })
}

// placeWorkerAtSite is like [Outputs.PlaceAtSite] for the set of a worker. It does nothing if the worker has a newer
// attempt.
func (o *Outputs) placeWorkerAtSite(ctx context.Context, set *ResultSet) error {
	d := o.cfg.Site
	if d == nil || set.Saved {
		return nil
	}
	return d.retry(ctx, o.abort, func() error {
		d.placing.Lock()
		defer d.placing.Unlock()
		if _, isNewest := o.siteOfAttempt(set.ID.Key()); !isNewest {
			return nil
		}
		return d.place(ctx, d.outSet(set, nil), set.links)
	})
}
