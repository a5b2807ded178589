package home

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/launcher/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/live"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// Job is what this package needs of a job.
type Job struct {
	Session *session.Session
	ID      wire.JobID
	Dir     string // for what is kept while it runs
	Out     *runs.Out
	Events  *runs.Emitter
	Wanted  []string // globs of the files to bring; none means all

	// These are set, if at all, before the first worker starts.
	Live        *live.Home
	Checkpoints *checkpoints.Keeper
}

// Outputs brings home what workers print and leave behind, from the pilot
// that a rank's newest attempt was granted to and from nobody else.
type Outputs struct {
	Fault *Fault
	Saves *Saves
	Seen  staging.Seen

	j    *Job
	sink *spool.Sink
	sets *staging.Results
	// fetching has a semaphore for each site, by its name: one that is cut off holds up no other.
	fetching sync.Map
	limited  sync.Once // warns that the umask has changed a mode

	mu      sync.Mutex
	granted map[uint32]grantee             // by rank
	waiting map[*collection]struct{}       // collections under way
	streams map[*transport.Stream]struct{} // outputs coming in
	bytes   int64                          // of the files that came, or are coming
	senders int                            // workers that they are of
	arrived map[uint32]*staging.Arrived    // what is said of the files of each rank's newest attempt
	told    map[string]bool                // why output cannot be written here
	stays   map[wire.Key]staying           // what the ledger has of results that are to stay
	hubs    map[wire.NodeID]wire.Peer      // that have what workers left
}

type grantee struct {
	attempt uint32
	node    wire.NodeID
	site    string
}

type collection struct {
	key    wire.Key
	node   wire.NodeID // that has what is to come; under Outputs.mu
	cancel context.CancelCauseFunc
}

// New returns the outputs of a job. The caller closes them.
func New(j *Job) *Outputs {
	o := &Outputs{j: j, arrived: make(map[uint32]*staging.Arrived), told: make(map[string]bool), stays: make(map[wire.Key]staying), hubs: make(map[wire.NodeID]wire.Peer), granted: make(map[uint32]grantee), waiting: make(map[*collection]struct{}), streams: make(map[*transport.Stream]struct{})}
	o.Fault = &Fault{events: j.Events, dir: j.Out.Path, gone: j.Out.Removed, leave: make(chan struct{})}
	o.Saves = &Saves{j: j, outputs: o, sets: make(map[uint32][]savedSet)}
	o.sets = staging.NewResults(j.Out.Root)
	o.sink = spool.NewSink(j.ID, j.Out.Root, spool.SinkOptions{
		Tee: func(out wire.Output, p []byte) {
			j.Events.Output(runs.OutputWritten{Rank: int(out.Rank), Attempt: int(out.Attempt), Stream: streamName(out.FD), Data: p})
		},
		Failed: func(rank uint32, fd uint8, err error) {
			if j.Out.Removed() {
				return // which is told elsewhere
			}
			o.mu.Lock()
			defer o.mu.Unlock()
			if why := DiskReason(err); !o.told[why] {
				o.told[why] = true
				j.Events.Emit(runs.Warned{Text: fmt.Sprintf("the %s of worker %d cannot be written: %s; it waits where it is, as that of others will", streamName(fd), rank, why)})
			}
		},
		Umask: j.Out.Umask,
		Log:   j.Session.Log,
	})
	return o
}

func streamName(fd uint8) string {
	if fd == 2 {
		return "stderr"
	}
	return "stdout"
}

// Grant makes an attempt its rank's newest.
func (o *Outputs) Grant(key wire.Key, pilot wire.Peer) {
	o.mu.Lock()
	o.granted[key.Rank] = grantee{key.Attempt, pilot.ID, pilot.Site}
	o.mu.Unlock()
	if err := o.sink.Advance(key.Rank, key.Attempt); err != nil {
		o.j.Session.Log.Warn("output of an older attempt", "rank", key.Rank, "error", err)
	}
}

// Kept notes that a hub has what an attempt left, because its pilot had to leave: the rest
// comes from there.
func (o *Outputs) Kept(key wire.Key, hub wire.Peer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hubs[hub.ID] = hub
	if g := o.granted[key.Rank]; g.attempt == key.Attempt {
		o.granted[key.Rank] = grantee{key.Attempt, hub.ID, g.site}
	}
	for w := range o.waiting {
		if w.key == key {
			w.node = hub.ID
		}
	}
}

// siteOf returns the site of a rank's newest attempt.
func (o *Outputs) siteOf(rank uint32) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.granted[rank].site
}

// holder returns who has what a collection is for.
func (o *Outputs) holder(w *collection) wire.NodeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return w.node
}

// has returns the pilot, or the hub, that has what a rank's newest attempt left.
func (o *Outputs) has(key wire.Key) wire.Peer {
	o.mu.Lock()
	id := o.granted[key.Rank].node
	hub, ok := o.hubs[id]
	o.mu.Unlock()
	if ok {
		return hub
	}
	return o.j.Session.Supply.Peer(id)
}

// Serve takes one output stream.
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
	if !ok || g.attempt < out.Attempt || g.attempt == out.Attempt && g.node != st.Peer().ID {
		o.j.Session.Log.Warn("output refused", "rank", out.Rank, "attempt", out.Attempt, "peer", st.Peer().ID.Short())
		st.Reset()
		return
	}
	if err := o.sink.Accept(ctx, st, out); err != nil && ctx.Err() == nil {
		o.j.Session.Log.Debug("output stream ended", "rank", out.Rank, "fd", out.FD, "error", err)
		st.Reset()
	}
}

// Why a collection is given up.
var (
	errNodeGone = errors.New("its node is gone")
	ErrOver     = errors.New("the run was ended before all had come")
)

// Collect waits for the bytes of both streams and fetches the files.
func (o *Outputs) Collect(ctx context.Context, c core.Collect) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := &collection{c.Key, c.Node, cancel}
	defer func() {
		if err != nil && context.Cause(ctx) == ErrOver {
			err = o.willStay(c, ErrOver)
		}
	}()
	o.mu.Lock()
	o.waiting[w] = struct{}{}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		delete(o.waiting, w)
		o.mu.Unlock()
	}()

	key := wire.Output{Job: c.Key.Job, Rank: c.Key.Rank, Attempt: c.Key.Attempt}
	for fd, size := range map[uint8]int64{1: c.Result.Stdout, 2: c.Result.Stderr} {
		key.FD = fd
		if err := o.printed(ctx, c, key, size); err != nil {
			return err
		}
	}
	if err := o.files(ctx, c, w); err != nil {
		return err
	}
	if n := c.Result.Missing; n > 0 {
		return o.willStay(c, fmt.Errorf("%d of its files cannot be sent", n))
	}
	return nil
}

// printed waits until what a worker printed is in its file. While this machine cannot
// make that, the rest waits at the pilot.
func (o *Outputs) printed(ctx context.Context, c core.Collect, key wire.Output, size int64) error {
	for pause := FirstPause; ; pause = min(2*pause, LongestPause) {
		err := o.sink.Wait(ctx, key, size)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil || !errors.Is(err, staging.ErrHome):
			return fmt.Errorf("%s: %w", streamName(key.FD), errors.Join(err, context.Cause(ctx)))
		case !o.Fault.Wait(ctx, err, 0, pause) && ctx.Err() == nil:
			return o.willStay(c, fmt.Errorf("it could not be written here: %s", DiskReason(err)))
		}
	}
}

// muchOutput is how many bytes of files come home before the user is told.
const muchOutput = 10e9

// announce tells once that much is about to come home.
func (o *Outputs) announce(size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.bytes
	o.bytes += size
	o.senders++
	if before <= muchOutput && o.bytes > muchOutput {
		o.j.Events.Emit(runs.Warned{Text: fmt.Sprintf("%s of files come home now, of %d %s; --output GLOB brings fewer",
			words.FormatSize(o.bytes), o.senders, words.Plural(o.senders, "worker"))})
	}
}

// maxFetching is how many workers of a site have their files fetched at once.
const maxFetching = 64

// files fetches the files that a worker left. While this machine cannot take them
// they wait at the pilot.
func (o *Outputs) files(ctx context.Context, c core.Collect, w *collection) error {
	site, _ := o.fetching.LoadOrStore(o.siteOf(c.Key.Rank), semaphore.NewWeighted(maxFetching))
	if err := site.(*semaphore.Weighted).Acquire(ctx, 1); err != nil {
		return fmt.Errorf("output files: %w", context.Cause(ctx))
	}
	defer site.(*semaphore.Weighted).Release(1)
	o.j.Live.Ended(c.Key.Rank)
	missing := int64(-1)
	request := staging.Request{
		Job:     c.Key.Job,
		Set:     staging.Name{Root: c.Result.Root, Times: c.Result.Times},
		Holders: []wire.NodeID{c.Node},
		Open: func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
			return o.j.Session.Endpoint.OpenStream(ctx, o.holder(w), wire.StreamFetch)
		},
		Progress: func(done, total int64) {
			if missing < 0 {
				o.announce(total)
			}
			missing = total - done
		},
		Whole:   func() error { return o.j.Live.Clear(c.Key.Rank) },
		Wanted:  o.j.Wanted,
		Umask:   o.j.Out.Umask,
		Limited: o.Limited,
		Seen:    &o.Seen,
		Place:   func(name string) string { return filepath.Join(o.j.Out.Path, runs.WorkerName(int(c.Key.Rank)), name) },
		Log:     o.j.Session.Log,
	}
	for pause := FirstPause; ; pause = min(2*pause, LongestPause) {
		request.Room = o.Room()
		from := o.holder(w)
		var err error
		if c.Save {
			err = o.Saves.fetch(ctx, c, request)
		} else {
			var files *staging.Arrived
			if files, err = o.sets.Fetch(ctx, request, c.Key.Rank, c.Key.Attempt); err == nil {
				o.mu.Lock()
				o.arrived[c.Key.Rank] = files
				o.mu.Unlock()
				o.j.Live.Placed(c.Key.Rank)
			}
		}
		switch {
		case err == nil:
			o.Fault.Over()
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("output files: %w", errors.Join(err, context.Cause(ctx)))
		case from != o.holder(w): // meanwhile its pilot has left
		case !errors.Is(err, staging.ErrHome):
			o.j.Events.Emit(runs.Warned{Text: fmt.Sprintf("output files of worker %d: %v", c.Key.Rank, err)})
			return fmt.Errorf("output files: %w", err)
		case !o.Fault.Wait(ctx, err, missing, pause) && ctx.Err() == nil:
			return o.willStay(c, fmt.Errorf("it could not be written here: %s", DiskReason(err)))
		}
	}
}

// Limited warns, once for a job, that the umask has removed permissions from a result file.
func (o *Outputs) Limited(name string, mode fs.FileMode) {
	o.limited.Do(func() {
		umask := o.j.Out.Umask
		o.j.Events.Emit(runs.Warned{Text: fmt.Sprintf("the umask %v limits the permissions of results: %q has %v here, and had %v at its worker",
			umask, path.Base(name), umask.Limit(mode), mode)})
	})
}

// Room returns how many bytes this machine can take; 0 when it does not say.
func (o *Outputs) Room() int64 {
	free, err := worker.DiskFree(o.j.Out.Path)
	if err != nil {
		return 0
	}
	return max(free, 1)
}

// Moved has a node send its outputs anew, from where they are, because there is
// a better path to it now.
func (o *Outputs) Moved(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for st := range o.streams {
		if st.Peer().ID == node {
			st.Reset()
		}
	}
}

// Stay leaves where it is what has not come yet.
func (o *Outputs) Stay() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for w := range o.waiting {
		w.cancel(ErrOver)
	}
}

// Lost gives up what was to be collected from a node.
func (o *Outputs) Lost(node wire.NodeID) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for w := range o.waiting {
		if w.node == node {
			w.cancel(errNodeGone)
		}
	}
}

// Close closes the files, and removes results that came in part.
func (o *Outputs) Close() {
	o.sink.Close()
	if err := o.sets.Close(); err != nil {
		o.j.Session.Log.Warn("half a result is left", "error", err)
	}
}
