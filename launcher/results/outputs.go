package results

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Config describes the job whose results an [Outputs] receives.
type Config struct {
	Run string // the name of the job's run
	Job wire.JobID

	// Attachable is set if a later launcher can download the results that this one leaves at their sites.
	Attachable bool

	Dir     string // the job's state directory
	Out     *record.Out
	Wanted  []string // globs of the files to fetch; none means all
	InPlace bool     // the results go to the user's directory, by --out .
	Start   string   // the slash-separated directory in which programs start, below their working directory

	// Sandboxed is set if the job is not trusted, wherever it runs.
	Sandboxed bool

	// Site is the output directory at a site, or nil. With one, Out gets only the logs and the files that Site wants.
	Site *SiteDir

	// Copy forbids taking results from a pilot on this machine as hard links. Such a file's change time is updated
	// when the pilot removes its own link.
	Copy bool

	// Missing is set if an earlier launcher may have written to the workers' directories. It is called with a
	// description of output that that launcher has acknowledged, but that is not in the file.
	Missing func(a wire.Attempt, text string)

	// Receiving is called when a download begins, with the size of all results that are being downloaded from the
	// same node. It is called only if that is at least a megabyte, and may be nil.
	Receiving func(ctx context.Context, holder wire.NodeID, bytes int64)

	// Timers is the clock for work that outlives its caller. Nil means [timing.Real].
	Timers timing.Clock

	Holders Holders
	Library *staging.Library // serves restart files to the next attempt of a worker
	Events  *record.Emitter
	Log     *slog.Logger
}

// Holders reaches the pilots and hubs that hold results. Its methods are called concurrently.
type Holders interface {
	// OpenFetch opens a stream on which a node serves files.
	OpenFetch(ctx context.Context, node wire.NodeID) (staging.Stream, error)

	// Locate returns where a node runs. It returns [ErrNodeGone] if that is no longer known.
	Locate(ctx context.Context, node wire.NodeID) (Location, error)

	// ExpectResults records that results stay at a site although their job continues or succeeds.
	ExpectResults()
}

// A Location describes where a pilot or hub runs.
type Location struct {
	Role   wire.Role
	Site   *sites.Site
	Silent bool   // the launcher has lost contact with the node, and still waits for it
	Local  bool   // the site is the launcher's machine
	InJob  bool   // the node, or each pilot of a hub, runs in a batch job
	Dir    string // the session's directory at the site "local:"; empty at any other site

	// HasHosts is set if the site's pilots run on other hosts than its hub.
	HasHosts bool

	// HeldIn is the directory, on the host HeldOn, in which the node's results wait. It is empty if there is none.
	HeldOn, HeldIn string

	// At a cloud, these are the ID of the instance that runs the hub, and the end of its lifetime.
	HubInstance string
	HubDeadline time.Time
}

// Outputs receives the stdout, stderr and files of a job's workers. It accepts them only from the
// pilot that has a rank's newest attempt. It is safe for concurrent use.
type Outputs struct {
	*diskWaiter

	RestartFiles *RestartFiles
	Seen         staging.Seen
	Substitutes  Substitutes

	cfg         Config
	live        *Mirrors             // copies of the files that workers are still writing; nil without --live
	checkpoints *checkpoints.Tracker // nil without checkpoints

	sink *spool.Sink
	sets *staging.Results
	// fetching holds a semaphore for each site name, so that an unreachable site does not delay the
	// others.
	fetching    sync.Map
	skipped     atomic.Int64           // number of links and special files that were left out of the results
	loose       atomic.Int64           // number of links whose targets are not among the results
	received    atomic.Bool            // Receive has been called
	limitedOnce sync.Once              // ensures that the user is warned only once that the umask has changed a mode
	outsideOnce sync.Once              // likewise for files that were written beside the project
	lostLink    atomic.Pointer[string] // the first link for [Outputs.LostLinks]

	common atomic.Pointer[func() Inputs] // see [Outputs.SetCommonInputs]

	downloads downloads
	syncer    syncer
	hasLeft   atomic.Bool // see [Outputs.HasLeftResults]

	mu             sync.Mutex
	granted        map[uint32]grantee // the newest attempt of each rank, and the node that has its output
	receiving      map[*ResultSet]context.CancelCauseFunc
	stopped        bool                             // no more results are downloaded; see [Outputs.StopReceiving]
	streams        map[*transport.Stream]struct{}   // incoming stdout and stderr streams
	bytes          int64                            // total size of the files received or being received
	arrived        map[uint32]*staging.Arrived      // report on the files of each rank's newest attempt
	reportedErrors map[string]bool                  // write errors that were already reported
	undelivered    map[wire.Key]*record.Undelivered // workers whose results were not all delivered
}

type grantee struct {
	attempt uint32
	node    wire.NodeID
	site    string
}

// NewOutputs returns the receiver for a job's outputs. The caller must close it.
func NewOutputs(cfg Config) *Outputs {
	o := &Outputs{
		cfg:            cfg,
		granted:        make(map[uint32]grantee),
		receiving:      make(map[*ResultSet]context.CancelCauseFunc),
		streams:        make(map[*transport.Stream]struct{}),
		arrived:        make(map[uint32]*staging.Arrived),
		reportedErrors: make(map[string]bool),
		undelivered:    make(map[wire.Key]*record.Undelivered),
	}
	o.diskWaiter = newDiskWaiter(cfg.Out, cfg.Events)
	o.Substitutes.events = cfg.Events
	o.downloads.report = cfg.Events.Progress
	o.RestartFiles = &RestartFiles{cfg: &o.cfg, outputs: o, sets: make(map[uint32][]restartSet)}

	o.sets = staging.NewResults(cfg.Out.Root)
	var missing func(wire.Output, int64)
	if cfg.Missing != nil {
		missing = func(out wire.Output, size int64) {
			text := fmt.Sprintf("bytes %d to %d of its %s were not on the disk when the launcher ended, and are replaced by zeros", size+1, out.Acked, streamName(out.FD))
			cfg.Missing(wire.Attempt{Rank: out.Rank, Attempt: out.Attempt}, text)
		}
	}

	o.sink = spool.NewSink(cfg.Job, cfg.Out.Root, spool.SinkOptions{
		Missing: missing,
		Tee: func(out wire.Output, p []byte) {
			cfg.Events.Output(record.OutputWritten{Rank: int(out.Rank), Attempt: int(out.Attempt), Stream: streamName(out.FD), Data: p})
		},
		Failed: func(rank uint32, fd uint8, err error) {
			if cfg.Out.Removed() {
				return // the removal of the output directory is reported by another warning
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			if why := DiskReason(err); !o.reportedErrors[why] {
				o.reportedErrors[why] = true
				cfg.Events.Emit(record.Warned{Text: fmt.Sprintf("cannot write the %s of worker %d: %s; the output waits at the site, and so will that of other workers", streamName(fd), rank, why)})
			}
		},
		Umask: cfg.Out.Umask,
		Log:   cfg.Log,
	})
	return o
}

// Follow gives the Outputs the job's live files and checkpoints, so that it can replace them when a final
// result arrives. Either may be nil. It must be called before the first worker gets a slot.
func (o *Outputs) Follow(live *Mirrors, tracker *checkpoints.Tracker) {
	o.live = live
	o.checkpoints = tracker
}

func streamName(fd uint8) record.Stream {
	if fd == 2 {
		return record.Stderr
	}
	return record.Stdout
}

// Grant records that a pilot runs the newest attempt of a rank. The output of older attempts is discarded.
func (o *Outputs) Grant(key wire.Key, pilot wire.Peer) {
	o.mu.Lock()
	o.granted[key.Rank] = grantee{key.Attempt, pilot.ID, pilot.Site}
	o.mu.Unlock()
	if err := o.sink.Advance(key.Rank, key.Attempt); err != nil {
		o.cfg.Log.Warn("cannot discard the output of an older attempt", "rank", key.Rank, "error", err)
	}
}

// HeldByHub records that the remaining output of an attempt comes from another node. That is the site's hub, or
// the pilot again if the hub has failed.
func (o *Outputs) HeldByHub(key wire.Key, hub wire.Peer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if g := o.granted[key.Rank]; g.attempt == key.Attempt {
		o.granted[key.Rank] = grantee{key.Attempt, hub.ID, g.site}
	}
	for set := range o.receiving {
		if set.ID == key.Bundle() {
			set.Holder = hub.ID
		}
	}
}

// siteOf returns the site of a rank's newest attempt.
func (o *Outputs) siteOf(rank uint32) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.granted[rank].site
}

// siteOfAttempt returns the site of an attempt, if that is its rank's newest.
func (o *Outputs) siteOfAttempt(key wire.Key) (site string, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	g := o.granted[key.Rank]
	return g.site, g.attempt == key.Attempt
}

// Serve receives one stdout or stderr stream of a worker.
func (o *Outputs) Serve(ctx context.Context, st *transport.Stream, out wire.Output) {
	o.mu.Lock()
	g, ok := o.granted[out.Rank]
	o.streams[st] = struct{}{}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		delete(o.streams, st)
		o.mu.Unlock()
	}()

	fromOtherNode := g.attempt == out.Attempt && g.node != st.Peer().ID
	if !ok || g.attempt < out.Attempt || fromOtherNode {
		o.cfg.Log.Warn("refused output from a node that does not run the attempt", "rank", out.Rank, "attempt", out.Attempt, "peer", st.Peer().ID.Short())
		st.Reset()
		return
	}

	if err := o.sink.Accept(ctx, st, out); err != nil && ctx.Err() == nil {
		o.cfg.Log.Debug("output stream ended", "rank", out.Rank, "fd", out.FD, "error", err)
		st.Reset()
	}
}

// Collect waits for a worker's stdout and stderr, fetches its files, and syncs everything to disk. If some
// results remain on a host, the error is an [*agent.NotStoredError]; see [Outputs.Undelivered].
func (o *Outputs) Collect(ctx context.Context, c core.Collect) error {
	key := c.ID().Key()
	missing := c.Bundle.Worker.Result.Missing
	set := new(NewResultSet(c))
	err := o.Receive(ctx, set, func(ctx context.Context, request staging.ResultRequest) error {
		if err := o.awaitStreams(ctx, c); err != nil {
			return err
		}
		return o.fetchFiles(ctx, c, set, request)
	})

	var away record.Undelivered
	if left, ok := errors.AsType[*UndeliveredError](err); ok {
		away = left.Undelivered
	} else if err != nil {
		if ctx.Err() == nil && !errors.Is(err, ErrNodeGone) && !errors.Is(err, staging.ErrSuperseded) {
			o.cfg.Events.Emit(record.ErrorWarning("", fmt.Errorf("cannot fetch the output files of worker %d: %w", key.Rank, err)))
		}
		return err
	} else if err := o.placeWorkerAtSite(ctx, set); err != nil {
		away = o.Leave(ctx, set, err)
	} else if err := o.Sync(record.WorkerName(int(key.Rank))); err != nil {
		away = o.Leave(ctx, set, NotWritten(err))
	} else if missing > 0 {
		set.Incomplete = true
		away = o.Leave(ctx, set, NotSent(missing))
	} else {
		return nil
	}

	o.SetUndelivered(key, &away)
	return &agent.NotStoredError{Reason: away.Reason}
}

// SetUndelivered records the location of an attempt's undelivered results.
func (o *Outputs) SetUndelivered(key wire.Key, away *record.Undelivered) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.undelivered[key] = away
}

// Undelivered returns the location of an attempt's undelivered results, or nil if all were delivered.
func (o *Outputs) Undelivered(key wire.Key) *record.Undelivered {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.undelivered[key]
}

// UndeliveredDirs returns the names of the directories of the workers that have undelivered results.
func (o *Outputs) UndeliveredDirs() map[string]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	dirs := make(map[string]bool)
	for key := range o.undelivered {
		dirs[record.WorkerName(int(key.Rank))] = true
	}
	return dirs
}

// awaitStreams waits until a worker's stdout and stderr are in their files.
func (o *Outputs) awaitStreams(ctx context.Context, c core.Collect) error {
	w := c.Bundle.Worker
	for i, size := range []int64{w.Result.Stdout, w.Result.Stderr} {
		key := wire.Output{Job: c.Job, Rank: w.Attempt.Rank, Attempt: w.Attempt.Attempt, FD: uint8(i + 1)}
		if err := o.sink.Wait(ctx, key, size); err != nil {
			return fmt.Errorf("%s: %w", streamName(key.FD), err)
		}
	}
	return nil
}

// maxFetching is how many workers of a site have their files fetched at once.
const maxFetching = 64

// fetchFiles fetches a worker's output files.
func (o *Outputs) fetchFiles(ctx context.Context, c core.Collect, set *ResultSet, request staging.ResultRequest) error {
	key := c.ID().Key()
	site, _ := o.fetching.LoadOrStore(o.siteOf(key.Rank), semaphore.NewWeighted(maxFetching))
	if err := site.(*semaphore.Weighted).Acquire(ctx, 1); err != nil {
		return err
	}
	defer site.(*semaphore.Weighted).Release(1)

	o.live.Ended(key.Rank)
	request.Downloaded = func() error { return o.makeRoom(key.Rank) }
	request.Wanted = o.cfg.Wanted
	request.Place = func(name string) string {
		return filepath.Join(o.cfg.Out.Path, record.WorkerName(int(key.Rank)), name)
	}
	if c.Save {
		return o.RestartFiles.fetch(ctx, key, request)
	}

	files, err := o.sets.Fetch(ctx, request, key.Rank, key.Attempt)
	if err != nil {
		return err
	}

	worker := Program{Index: key.Rank, Dir: record.WorkerName(int(key.Rank))}
	root, err := o.cfg.Out.Root.OpenRoot(worker.Dir)
	if err != nil {
		return staging.DestinationError(err)
	}
	defer root.Close()
	if err := o.LinkInputs(ctx, set, files, root, func(string) (Program, bool) { return worker, true }); err != nil {
		return err
	}

	o.mu.Lock()
	o.arrived[key.Rank] = files
	o.mu.Unlock()
	o.live.Placed(key.Rank)
	o.WarnSkipped(files, func(name string) string { return record.WorkerName(int(key.Rank)) + "/" + name })
	return nil
}

// makeRoom removes the files that a worker's results replace: its live files, and any files that an earlier
// launcher has put into its directory.
func (o *Outputs) makeRoom(rank uint32) error {
	dir := record.WorkerName(int(rank))
	err := o.live.Clear(rank)
	if o.cfg.Missing == nil || (err != nil && !disk.IsInUse(err)) {
		return o.skipInUse(dir, err)
	}

	return o.skipInUse(dir, removeEntries(o.cfg.Out.Root, dir, func(root *os.Root, file string) error {
		name, _, _ := strings.Cut(path.Base(file), ".start-")
		if stream := record.Stream(name); stream == record.Stdout || stream == record.Stderr {
			return nil
		}
		return disk.RemoveBelow(root, file)
	}))
}

// SkippedWarning follows the name of a file in a warning of [Outputs.WarnSkipped].
const SkippedWarning = "is left out of the results"

// maxSkippedWarnings is how many files of a job [Outputs.WarnSkipped] names.
const maxSkippedWarnings = 20

// WarnSkipped warns of the symbolic links, sockets and other special files of a result set that are not
// created on this machine, of substitutes, and of files that were written beside the project. The function place
// maps a name in the set to its slash-separated path in the output directory.
func (o *Outputs) WarnSkipped(files *staging.Arrived, place func(name string) string) {
	if files.Outside != "" {
		o.outsideOnce.Do(func() { o.warnOutside(place(files.Outside)) })
	}

	for _, s := range files.Substitutes {
		s.Path = place(s.Path)
		s.Name = place(s.Name)
		o.Substitutes.Warn(s)
	}

	for _, s := range files.Skipped {
		if s.Reason.Lost() {
			continue // the worker's pilot has already sent a warning about this file
		}
		what := s.Reason.String()
		if s.Reason == wire.AbsentLink {
			what += ", with the target " + format.Shown(format.Shortened(s.Detail, 200))
		}
		if s.Reason == wire.AbsentLink || s.Reason == wire.AbsentPipe {
			o.noteLostLink(place(s.Name))
		}

		switch n := o.skipped.Add(1); {
		case n <= maxSkippedWarnings:
			o.cfg.Events.Emit(record.Warned{Text: fmt.Sprintf("%s %s: %s", format.Shown(format.Shortened(place(s.Name), 200)), SkippedWarning, what)})
		case n == maxSkippedWarnings+1:
			o.cfg.Events.Emit(record.Warned{Text: "more links and special files are left out of the results"})
		}
	}
}

// warnLimited warns, once for a job, that the umask has removed permissions from a result file.
// With --out . the modes are decided and reported when the files are put in place. Windows has no umask.
func (o *Outputs) warnLimited(name string, mode fs.FileMode) {
	if o.cfg.InPlace || runtime.GOOS == "windows" {
		return
	}
	o.limitedOnce.Do(func() {
		umask := o.cfg.Out.Umask
		o.cfg.Events.Emit(record.Warned{Text: fmt.Sprintf("the umask %v limits the permissions of results: %q has mode %v on this machine, and had %v at its worker",
			umask, path.Base(name), umask.Limit(mode), mode)})
	})
}

// Room returns the free bytes in the output directory, or 0 if that is unknown.
func (o *Outputs) Room() int64 {
	free, err := disk.Free(o.cfg.Out.Path)
	if err != nil {
		return 0
	}
	return max(free, 1)
}

// Moved resets the output streams of a node, because there is now a better path to it. The node reopens
// them and resumes where they stopped.
func (o *Outputs) Moved(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for st := range o.streams {
		if st.Peer().ID == node {
			st.Reset()
		}
	}
}

// Lost stops receiving the results of workers from a node. The results of a sweep's tasks are still
// received, because they count if the node reconnects before the fetch times out.
func (o *Outputs) Lost(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for set, cancel := range o.receiving {
		if set.Holder == node && set.ID.IsWorker() {
			cancel(ErrNodeGone)
		}
	}
}

// Close closes the files and removes partly received results.
func (o *Outputs) Close() {
	o.sink.Close()
	if err := o.sets.Close(); err != nil {
		o.cfg.Log.Warn("cannot remove a partly received result", "error", err)
	}
}

// ReportFiles adds to a report the output files of each worker that were skipped, or stored with a different
// name or mode.
func (o *Outputs) ReportFiles(r *record.Report) {
	o.Substitutes.report(r)

	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range r.Workers {
		a := o.arrived[uint32(r.Workers[i].Rank)]
		if a == nil || a.ChangedCount+a.SkippedCount == 0 {
			continue
		}

		f := &record.FilesReport{More: a.ChangedCount - len(a.Changed) + a.SkippedCount - len(a.Skipped)}
		for _, c := range a.Changed {
			f.Changed = append(f.Changed, record.FileReport{LocalPath: c.Local, Mode: fmt.Sprintf("%04o", c.Mode)}.Named(c.Name))
		}
		for _, s := range a.Skipped {
			one := record.FileReport{Reason: s.Reason.String()}
			if s.Reason == wire.AbsentLink {
				one.Link = s.Detail
			}
			f.NotCreated = append(f.NotCreated, one.Named(s.Name))
		}
		r.Workers[i].Files = f
	}
}
