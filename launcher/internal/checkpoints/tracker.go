package checkpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

const (
	// How long a starting worker waits for a newer checkpoint: saveTimeout for one that other ranks may be
	// saving, and copyTimeout for one that is being copied.
	saveTimeout = 15 * time.Second
	copyTimeout = 10 * time.Minute
	// maxPoints limits the number of checkpoints tracked for one rank or task, however fast its pilot
	// announces them.
	maxPoints = 32
)

// Config describes the job whose checkpoints a [Tracker] manages.
type Config struct {
	Job   wire.JobID
	Ranks int // number of ranks; 0 for a sweep
	Tasks int // number of tasks of a sweep
	// Run is the ID of the run of a sweep; see [Runs].
	Run string
	// Earlier is set for a sweep that runs the remaining tasks of an earlier run, or takes that run over.
	Earlier *Earlier
	// TrustGuests lets the checkpoints of guests be restored at other sites.
	TrustGuests bool

	Sites  func() []*sites.Site   // returns the current sites of the session
	Remote func(*sites.Site) bool // reports whether a site is on another machine
	Out    *os.Root
	Sync   func(names ...string) error // syncs files in Out; see [record.Out.Sync]
	Umask  disk.Umask                  // limits the modes of files written to Out
	Name   func(rank uint32) string    // returns a directory name such as "worker-0"; in a sweep, rank is the task's index
	Globs  glob.List
	Node   *replica.Node
	Peers  func(context.Context) []wire.Peer // returns the nodes that are up, or none if the context has ended
	Lease  func(site string) time.Duration   // returns how long the site's hub stores checkpoints without the launcher; 0 means it stores none
	Emit   func(record.EventData)
	Warn   func(rank uint32, text string)
	// WarnLost is like Warn, for a rank that cannot continue from its newest checkpoint.
	WarnLost func(rank uint32, text string)

	Silent  func(context.Context, []wire.Peer) map[wire.NodeID]bool // reports which of the nodes are out of contact
	Custody func(site string) Custody
}

// Earlier describes the run whose checkpoints a sweep continues from.
type Earlier struct {
	TakenOver bool                   // the earlier run is being taken over, so its pilots and hubs may still be running
	Index     func(number int) int   // returns the index of a task by its number, or -1
	Done      func(rank uint32) bool // reports whether the task's result has been delivered

	// IsLater reports whether a run began after the one that is taken over. It is nil unless TakenOver is set.
	IsLater func(run string) bool

	// Hubs lists the sites whose hubs may have stored checkpoints for a run that is taken over. Expected reports
	// whether the launcher still tries to reach one of them.
	Hubs     []string
	Expected func(site string) bool
}

// A Tracker manages the checkpoints of one job. It is safe for concurrent use. On a nil Tracker, Saving,
// Saved, Started, Done, Down, AwaitDepot, Release and Close do nothing, and Has returns false.
type Tracker struct {
	Config
	began   time.Time
	started atomic.Bool // see Started
	ended   atomic.Bool // FetchLast has been called
	stopped atomic.Bool // Finish or Close has been called
	stop    context.CancelFunc
	running sync.WaitGroup
	wake    chan struct{} // wakes the goroutine that starts copies; has a buffer of one
	urgent  chan struct{} // see hurryExport
	asking  chan struct{} // a semaphore for askPilot

	syncDir func(path string) error // [disk.Sync]; unlike Sync, it omits the directory's files

	askedLast time.Time // when FetchLast asked the hubs for their checkpoints; zero if it did not

	mu sync.Mutex
	catalog
	tickets  map[wire.Ticket]*point
	saving   int                           // number of stopped workers whose directories are being fetched
	hubs     []wire.Peer                   // the hubs that can be depots
	copying  int                           // number of transfers to the launcher
	unwanted map[wire.NodeID][]wire.Ticket // checkpoint copies that each node still has to delete
	dropping map[wire.NodeID]bool
	depots   map[wire.NodeID]*depot
	finished map[wire.NodeID]bool // the hubs whose depots are closed, or stay open for a later launcher
	saved    wire.TaskSet         // the result of checkpointedTasks, about a second ago
	spares   []uint32             // see chooseSpares
	runners  map[uint32]runner
	earlier  map[uint32]*earlierCheckpoint
	reading  int               // number of checkpoints of earlier runs that are being read
	exported map[uint32]*point // checkpoints in the output directory, by rank; nil for one of an earlier run that has not been read

	contacts   map[wire.NodeID]*contact
	polls      polls
	spared     []wire.NodeID   // the pilots that keep their checkpoints for a later launcher
	lostPilots map[string]bool // the sites at which a pilot has ended out of contact, until a program starts again
	inherited  map[string]bool // likewise, the sites whose pilots an earlier launcher has left
}

// New returns a Tracker that runs in the background until Finish or Close is called, even if ctx ends.
func New(ctx context.Context, cfg Config) *Tracker {
	k := &Tracker{Config: cfg, wake: make(chan struct{}, 1), urgent: make(chan struct{}, 1), tickets: make(map[wire.Ticket]*point),
		unwanted: make(map[wire.NodeID][]wire.Ticket), dropping: make(map[wire.NodeID]bool), depots: make(map[wire.NodeID]*depot),
		runners: make(map[uint32]runner), earlier: make(map[uint32]*earlierCheckpoint), exported: make(map[uint32]*point)}
	k.catalog = catalog{ranks: cfg.Ranks, units: make(map[uint32]*unit), dropped: k.forget}
	k.finished = make(map[wire.NodeID]bool)
	k.asking = make(chan struct{}, maxAsking)
	k.lostPilots = make(map[string]bool)
	k.inherited = make(map[string]bool)
	if k.takenOver() {
		for _, site := range k.Sites() {
			k.inherited[site.Name] = true
		}
	}
	k.began = time.Now()
	k.syncDir = disk.Sync
	k.findEarlier()
	k.saved = k.checkpointedTasks()
	ctx, k.stop = context.WithCancel(context.WithoutCancel(ctx))
	k.running.Go(func() { k.run(ctx) })
	k.running.Go(func() { k.exportLoop(ctx) })
	return k
}

func (tr *Tracker) takenOver() bool { return tr.Earlier != nil && tr.Earlier.TakenOver }

// change locks the Tracker. The returned function unlocks it and wakes the loop that starts copies.
func (tr *Tracker) change() (done func()) {
	tr.mu.Lock()
	return func() {
		tr.mu.Unlock()
		select {
		case tr.wake <- struct{}{}:
		default:
		}
	}
}

func orderOf(attempt, count uint32) uint64 { return uint64(attempt)<<32 | uint64(count) }

// Announced records a checkpoint announced by the pilot that runs its attempt. The reply may ask the pilot
// to announce it again later, or to retain it.
func (tr *Tracker) Announced(from wire.Peer, m *wire.NewVersion) wire.VersionReply {
	defer tr.change()()
	if tr.units[m.Of.Rank] == nil && tr.Tasks > 0 {
		for _, d := range tr.depots {
			d.query() // the hubs must no longer start the task from the beginning
		}
	}

	u := tr.unit(m.Of.Rank)
	order := orderOf(m.Of.Attempt, m.Checkpoint)
	p := tr.tickets[m.Version.Ticket]
	tr.recordRunner(from, m.Of)
	if m.Last {
		u.stop(time.Now())
	}

	switch {
	case p != nil:
		if p.origin.ID.IsZero() && p.order == order { // a hub reported the checkpoint before its pilot did
			p.origin = from
		}
	case order <= u.order:
		tr.dropAt(from.ID, m.Version.Ticket)
		return wire.VersionReply{}
	case len(u.points) >= maxPoints:
		return wire.VersionReply{Wait: true}
	default:
		p = &point{name: m.Version, order: order, step: m.Step, site: from.Site, origin: from, announced: time.Now()}
		tr.tickets[p.name.Ticket] = p
		tr.add(m.Of.Rank, p)
	}

	if !m.Last {
		return wire.VersionReply{}
	}
	return tr.answerLast(from, m.Of.Rank, p)
}

// answerLast tells a pilot what to do with the last checkpoint of an attempt.
func (tr *Tracker) answerLast(from wire.Peer, rank uint32, p *point) wire.VersionReply {
	// The pilot waits even if its hub has a copy, because a run that is stopped removes its hubs when the pilots have
	// left. See TestLastCheckpointWaitsForDisk. It does not wait for ranks that resume together, because only a step
	// that all of them have is written to disk.
	awaitsDisk := p.atLauncher() && p.volatile && !p.unwritten
	if awaitsDisk && !tr.units[rank].inGang {
		tr.hurryExport()
		return wire.VersionReply{Wait: true}
	}

	// See TestPilotRetainsUnwrittenCheckpoint.
	hasOnlyCopy := !p.durable() && p.hasFailed()
	if c := tr.contacts[from.ID]; c != nil && hasOnlyCopy && tr.Custody(from.Site).OnDisk {
		p.retained = true
		c.listed[p] = rank
		return wire.VersionReply{Retain: true}
	}

	copying := !p.atLauncher() && p.failures < maxTries
	return wire.VersionReply{Wait: copying}
}

// Saving records that the directory of a stopped worker is being fetched. The caller must call done when
// the fetch has ended.
func (tr *Tracker) Saving() (done func()) {
	count := func(n int) {
		if tr != nil {
			defer tr.change()()
			tr.saving += n
		}
	}
	count(1)
	return func() { count(-1) }
}

// Saved extracts the checkpoint from the fetched directory of a stopped worker.
func (tr *Tracker) Saved(ctx context.Context, key wire.Key, site string, store *staging.Store, set staging.Name) error {
	if tr == nil {
		return nil
	}
	v := snapshot.New(tr.Node.Store)
	defer v.Release()

	var written []snapshot.File
	err := store.Walk(ctx, set, func(f *wire.File, mtime int64) {
		if f.Absent == 0 {
			written = append(written, snapshot.File{File: *f, Modified: mtime})
		}
	})
	v.Files = snapshot.Extract(written, snapshot.InCheckpoint(tr.Globs))
	if err = cmp.Or(err, v.Seal()); err != nil || len(v.Files) == 0 {
		return err
	}

	for _, c := range v.Missing(snapshot.Filter{}) {
		data, err := snapshot.Read(ctx, store, c)
		if err != nil {
			return err
		}
		if err := v.Put(c.Digest, data); err != nil {
			return staging.DestinationError(err)
		}
	}

	p := &point{order: orderOf(key.Attempt, math.MaxUint32), step: snapshot.StepOf(ctx, v), site: site, announced: time.Now(), atStop: true, volatile: true}
	defer tr.change()()
	if u := tr.unit(key.Rank); p.order > u.order && u.start.attempt <= key.Attempt {
		p.name = tr.Node.Hold(v.Clone())
		p.copied = true
		tr.tickets[p.name.Ticket] = p
		tr.add(key.Rank, p)
	}
	return nil
}

// Wanted answers a pilot's request for the checkpoint that an attempt starts from.
func (tr *Tracker) Wanted(ctx context.Context, from wire.Peer, m *wire.CheckpointWanted) (reply wire.VersionReply, err error) {
	if m.List {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		return wire.VersionReply{Saved: tr.saved}, nil
	}

	if v := tr.Node.Held(m.Failed); v != nil && v.Intact(ctx, snapshot.Filter{}) {
		return reply, errors.New("the checkpoint is intact on the launcher, but the pilot cannot download it")
	}
	tr.awaitDepots(ctx)
	tr.awaitPilots(ctx)
	if tr.awaitsEarlierHub(m.Of.Rank) {
		return wire.VersionReply{Wait: true}, nil
	}

	defer tr.change()()
	rank := m.Of.Rank
	u := tr.units[m.Of.Rank]
	if tr.awaitsSilentDepot(rank) {
		return wire.VersionReply{Wait: true}, nil
	}
	tr.warnOfLostDepots(rank)
	tr.noteInheritedLosses(tr.runners[rank].site)
	tr.warnOfLostPilots(tr.runners[rank].site)

	if u == nil || u.newest((*point).safe) == nil {
		if reply.Wait, err = tr.wantEarlier(rank); reply.Wait || err != nil {
			return reply, err
		}
	}

	if u == nil {
		if tr.Ranks > 0 && m.Of.Attempt > 1 && len(tr.depots) > 0 {
			tr.WarnLost(rank, fmt.Sprintf("attempt %d: starting from the beginning, because there is no checkpoint", m.Of.Attempt))
		}
		return reply, nil
	}

	if u.start.attempt != m.Of.Attempt || u.start.pilot != from.ID {
		u.start = start{attempt: m.Of.Attempt, pilot: from.ID, asked: time.Now()}
	}
	if p := u.start.point; p != nil && (p.name.Ticket == m.Failed || !p.safe()) {
		tr.WarnLost(rank, describe(p)+" is damaged or lost, so the previous checkpoint is used")
		tr.drop(u, func(q *point) bool { return q == p })
		u.start.decided = false
		u.start.point = nil
	}

	if !u.start.decided {
		reply.Wait = tr.shouldAwaitNewer(u)
		if reply.Wait {
			return reply, nil
		}
		if err := tr.choose(rank, u, from.Site); err != nil {
			return reply, err
		}
		tr.recordRunner(from, m.Of)
	}

	p := u.start.point
	if p == nil {
		return reply, nil
	}
	if tr.awaitsSupply(u, from.Site) {
		return wire.VersionReply{Wait: true}, nil
	}
	return wire.VersionReply{Version: p.name, From: tr.addresses(tr.sources(p, from.Site)...), SameSite: p.site == from.Site}, nil
}

// sources returns the nodes from which a pilot of a site fetches a checkpoint, in the order of preference. The hubs of
// other sites come last, because their data often passes through the launcher, and a cloud charges for it.
func (tr *Tracker) sources(p *point, site string) []wire.Peer {
	var near, far []wire.Peer
	for _, hub := range p.hubs {
		if hub.Site == site {
			near = append(near, hub)
		} else {
			far = append(far, hub)
		}
	}

	if p.atLauncher() {
		near = append(near, wire.Peer{ID: tr.Node.Endpoint.ID()})
	}
	all := slices.Concat(near, far)
	return all[:min(len(all), wire.MaxHolders)]
}

// shouldAwaitNewer reports whether a starting rank or task should wait for a newer checkpoint that has not
// been copied yet.
func (tr *Tracker) shouldAwaitNewer(u *unit) bool {
	waited := time.Since(u.start.asked)
	if u.bound > 0 || waited > copyTimeout {
		return false
	}

	coming := func(p *point) bool { return p.safe() || (p.exists() && p.failures == 0) }
	best := tr.best((*point).safe)(u)
	own := u.newest((*point).exists)
	if best != tr.best(coming)(u) && (waited < saveTimeout || tr.copying > 0) {
		return true
	}
	if !u.inGang || own == nil || own == best {
		return false
	}
	return tr.saving > 0 || (own.atStop && time.Since(own.announced) < saveTimeout)
}

// choose picks the checkpoint that a rank or task starts from at a site, and reports the choice to the
// user.
func (tr *Tracker) choose(rank uint32, u *unit, site string) error {
	why := "no checkpoint was copied from the previous host in time"
	if u.inGang {
		why = "no step has a usable checkpoint for all ranks"
	}
	if p := u.newest(func(p *point) bool { return p.site != site && tr.staysAtSite(p.site) }); p != nil {
		why = fmt.Sprintf(`the checkpoint may not be copied from site %s to site %s (keep_data = "here")`, p.site, site)
		fix := fmt.Sprintf("run the job with --site %s and no other site", p.site)
		if wire.IsGuest(p.site) {
			why = "a guest's checkpoint is restored elsewhere only with --trust-guests"
			fix = "add --trust-guests, or remove --guests"
		}
		for _, other := range tr.units {
			// This rank cannot restart from the beginning, because the other rank would resume from its
			// checkpoint.
			if u.inGang && other.inGang && other != u {
				return hint.Errorf(errors.New(why), "%s", fix)
			}
		}
		tr.drop(u, func(*point) bool { return true })
	}

	warn := tr.WarnLost
	text := "starting from the beginning, because " + why
	lostNewest := u.newest(func(p *point) bool { return p.safe() && p.order == u.order }) == nil
	if p := tr.decide(u); p != nil {
		warn = tr.Warn
		text = "resuming from " + describe(p)
		if p.order < orderOf(1, 0) && !tr.takenOver() {
			text = hint.Add(text+" of an earlier run", "to start from the beginning, first remove "+filepath.Join(tr.Out.Name(), DirName))
		} else if lostNewest {
			warn = tr.WarnLost
			text = text + "; a newer one was lost with its host"
		} else if u.endedOutOfContact && tr.hasFoundNothing(rank, p) {
			warn = tr.WarnLost
			text = text + "; a newer one may have been lost with its host, because its site had no hub"
		}
	}
	u.endedOutOfContact = false
	warn(rank, fmt.Sprintf("attempt %d: %s", u.start.attempt, text))
	return nil
}

func describe(p *point) string {
	if p.step == wire.NoStep {
		return "its checkpoint"
	}
	return fmt.Sprintf("the checkpoint of step %d", p.step)
}

// Started records that a worker of the job has started. It does not block.
func (tr *Tracker) Started() {
	if tr != nil {
		tr.started.Store(true)
	}
}

// Has reports whether a rank has ever had a checkpoint, or a hub may have stored one for it.
func (tr *Tracker) Has(rank uint32) bool {
	if tr == nil {
		return false
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.units[rank] != nil || len(tr.depots) > 0
}

// Done records that a worker or task has succeeded and its result has been delivered. Its checkpoints are
// dropped.
func (tr *Tracker) Done(rank uint32) {
	if tr == nil {
		return
	}
	defer tr.change()()
	tr.done++
	tr.runners[rank] = runner{attempt: math.MaxUint32}
	if u := tr.units[rank]; u != nil {
		last := tr.status(rank, u.newest((*point).safe))
		last.Done = true
		tr.Emit(last)
		tr.drop(u, func(*point) bool { return true })
		delete(tr.units, rank)
	}
}

// Down records that nodes are gone, together with the checkpoint copies that they stored.
func (tr *Tracker) Down(peers []wire.Peer) {
	if tr == nil {
		return
	}
	defer tr.change()()

	gone := make(map[wire.NodeID]bool)
	hadGap := make(map[wire.NodeID]bool)
	for _, p := range peers {
		gone[p.ID] = true
		hadGap[p.ID] = tr.notePilotDown(p)
		delete(tr.unwanted, p.ID)
		if d := tr.depots[p.ID]; d != nil {
			tr.noteDown(d)
		}
	}
	isGone := func(p wire.Peer) bool { return gone[p.ID] }
	tr.hubs = slices.DeleteFunc(tr.hubs, isGone)

	for _, u := range tr.units {
		if gone[u.pilot] {
			u.endedOutOfContact = hadGap[u.pilot]
			u.stop(time.Now())
		}

		for _, p := range u.points {
			hubs := len(p.hubs)
			p.hubs = slices.DeleteFunc(p.hubs, isGone)
			if isGone(p.origin) || len(p.hubs) < hubs {
				p.cancel() // the transfer restarts from the nodes that still have the checkpoint
			}
			if isGone(p.origin) {
				p.origin = wire.Peer{}
			}
		}
	}
}

// Close writes the launcher's checkpoints into the output directory, and then drops all checkpoints.
func (tr *Tracker) Close(ctx context.Context) {
	if tr == nil {
		return
	}

	tr.stopped.Store(true)
	tr.stop()
	tr.running.Wait()
	tr.exportAll(ctx, false)

	tr.mu.Lock()
	defer tr.mu.Unlock()
	written := false
	for rank, u := range tr.units {
		last := tr.status(rank, nil)
		if p := tr.exported[rank]; p != nil {
			last = tr.status(rank, p)
			written = true
			last.Path = tr.dirOf(rank)
			last.Site = ""
		}
		tr.Emit(last)
		tr.drop(u, func(*point) bool { return true })
	}

	tr.warnOfUnheardSites()
	if tr.started.Load() && tr.added == 0 && !tr.takenOver() && !tr.mayHaveUsedDepots() {
		tr.Emit(record.Noted{Text: "--checkpoint: no checkpoint was taken, because no matching file was complete " +
			"while the program was running and in contact with a hub or this machine"})
	}
	if written {
		tr.Emit(record.Noted{Text: "the last checkpoints of unfinished workers and tasks are in " + filepath.Join(tr.Out.Name(), DirName)})
	}
}

// isLocal reports whether a site is on this machine.
func (tr *Tracker) isLocal(name string) bool {
	return slices.ContainsFunc(tr.Sites(), func(s *sites.Site) bool { return s.Name == name && !tr.Remote(s) })
}

// staysAtSite reports whether the checkpoints of a site must not be restored at other sites.
func (tr *Tracker) staysAtSite(name string) bool {
	if wire.IsGuest(name) {
		return !tr.TrustGuests
	}
	return slices.ContainsFunc(tr.Sites(), func(s *sites.Site) bool { return s.Name == name && s.DataStaysAtSite })
}
