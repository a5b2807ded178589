package results

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A ResultSet is a bundle of results at the node that stores it.
type ResultSet struct {
	ID     wire.BundleID
	Holder wire.NodeID       // the pilot or hub that has the results; it may change during [Outputs.Receive]
	Files  staging.Name      // identifies the output files; zero if there are none
	Inline [][]byte          // see [wire.Bundle].Blobs
	Tasks  []wire.TaskNumber // the tasks of the bundle whose results are needed; none for a worker

	// Incomplete means that the pilot has files of the set that it cannot send.
	Incomplete bool
	// Saved means that the files are those of a stopped worker, for its next attempt.
	Saved bool
	// AtSite lists the files of tasks that [Outputs.Receive] has stored in a [SiteDir], by their paths in the set.
	AtSite []string

	size int64 // bytes to download; 0 until that is known

	isLocal     bool                   // the holder is on this machine
	isOfOutSite bool                   // the holder is at the site of the [SiteDir]
	isWithheld  func(name string) bool // reports a path that the hub of the [SiteDir] has left out; nil without one
	links       []wire.OutLink         // the links to inputs that that hub must make
}

// NewResultSet returns the set that c requests, without its tasks.
func NewResultSet(c core.Collect) ResultSet {
	return ResultSet{
		ID:     c.ID(),
		Holder: c.Node,
		Files:  staging.Name{Root: c.Bundle.Root, Times: c.Bundle.Times},
		Inline: c.Bundle.Blobs,
		Saved:  c.Save,
	}
}

// Reasons to stop receiving a result set.
var (
	ErrNodeGone = errors.New("the node that has the results is gone")
	ErrRunEnded = errors.New("the run ended before all results had arrived")
)

// refusalRetries is how often, a second apart, a hub is asked again for a set that it could not fetch. A pilot that has
// just joined refuses the hub until the launcher's permission has reached it.
const refusalRetries = 15

// Receive downloads a result set to this machine. It calls store with a request for the set's files, in
// which store sets the fields Wanted and Place. While store fails because this machine cannot write,
// Receive waits and calls it again. If the run ends first, the set is left on its host, and the error is a
// [*UndeliveredError]. It is safe for concurrent use.
//
// If the job has a [SiteDir], Receive first stores the set there in the same way. The request then selects only the
// files that this machine gets too.
func (o *Outputs) Receive(ctx context.Context, set *ResultSet, store func(context.Context, staging.ResultRequest) error) error {
	o.received.Store(true)
	receiving, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	o.mu.Lock()
	o.receiving[set] = cancel
	if o.stopped {
		cancel(ErrRunEnded)
	}
	o.mu.Unlock()
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.receiving, set)
	}()

	download := download{all: &o.downloads, timers: timing.ClockOf(ctx)}
	missing := int64(-1) // bytes that remain to be downloaded; negative until the size is known
	source := staging.Request{
		Job:     o.cfg.Job,
		Set:     set.Files,
		Inline:  set.Inline,
		Holders: []wire.NodeID{o.holder(set)},
		Open: func(ctx context.Context, _ wire.NodeID) (staging.Stream, error) {
			return o.cfg.Holders.OpenFetch(ctx, o.holder(set))
		},
		Progress: func(done, total int64) {
			if missing < 0 && o.cfg.Site == nil {
				o.countBytes(total)
				o.reportSize(receiving, set, total)
			}
			missing = total - done
			download.update(done, total)
		},
		Log: o.cfg.Log,
	}
	request := staging.ResultRequest{
		Request: source,
		Umask:   o.cfg.Out.Umask,
		Limited: o.warnLimited,
		Seen:    &o.Seen,
		Local:   func() *os.Root { return o.openLocal(receiving, set) },
	}

	err := o.Retry(receiving, func() (int64, error) {
		for tries := 0; receiving.Err() == nil; tries++ {
			holder := o.holder(set)
			err := o.storeAtSite(receiving, set, &request)
			failedAtHub := err != nil
			if err == nil {
				request.Room = o.Room()
				err = store(receiving, request)
			}
			if err == nil {
				return missing, nil
			}

			_, isSiteError := errors.AsType[*SiteError](err)
			mayBeRefusal := failedAtHub && !isSiteError
			if mayBeRefusal && tries < refusalRetries && backoff.Sleep(receiving, time.Second) {
				continue
			}

			mayBeSilence := failedAtHub || errors.Is(err, staging.ErrStalled)
			recovered := mayBeSilence && o.awaitHolder(receiving, holder, tries == 0)
			if !recovered && holder == o.holder(set) { // otherwise a hub has taken the results over from the pilot
				return missing, err
			}
		}
		return 0, receiving.Err()
	})

	download.end()
	_, failedAtSite := errors.AsType[*SiteError](err)
	staysAtSite := errors.Is(err, staging.ErrDestination) || errors.Is(err, staging.ErrTooLarge) || failedAtSite
	if staysAtSite {
		// The end of the job may follow, and a batch job must first give its hub a copy. See
		// TestUnwritableResultWaitsForSilentSite.
		o.awaitHolder(receiving, o.holder(set), false)
	}

	switch {
	case err == nil:
		return nil
	case context.Cause(receiving) == ErrRunEnded: //nolint:errorlint // only this cause itself counts, not an error that wraps it
		return &UndeliveredError{o.Leave(ctx, set, ErrRunEnded)}
	case receiving.Err() != nil:
		return errors.Join(err, context.Cause(receiving))
	case errors.Is(err, staging.ErrDestination):
		return &UndeliveredError{o.Leave(ctx, set, NotWritten(err))}
	case staysAtSite:
		return &UndeliveredError{o.Leave(ctx, set, err)}
	}
	return err
}

// awaitHolder waits while a node is silent, and reports whether a failed download from it should be repeated. That is
// so if the node has returned. The first failure is repeated anyway, because the node may have returned just before.
func (o *Outputs) awaitHolder(ctx context.Context, node wire.NodeID, first bool) bool {
	for again := first; ; again = true {
		where, err := o.cfg.Holders.Locate(ctx, node)
		if err != nil || !where.Silent {
			return err == nil && again
		}
		if !backoff.Sleep(ctx, time.Second) {
			return false
		}
	}
}

// openLocal opens the directory of a result set whose pilot is at the local site, or returns nil.
func (o *Outputs) openLocal(ctx context.Context, set *ResultSet) *os.Root {
	if o.cfg.Copy {
		return nil
	}
	where, err := o.cfg.Holders.Locate(ctx, o.holder(set))
	if err != nil || where.Dir == "" {
		return nil
	}
	return sessiondir.OpenOffered(where.Dir, set.ID, set.Files.Root)
}

// NotWritten returns the reason for leaving results on their host after an error of this machine's disk.
func NotWritten(err error) error {
	return fmt.Errorf("cannot write the results on this machine: %s", DiskReason(err))
}

// NotSent returns the reason for leaving results on their host if the pilot cannot send some of their
// files.
func NotSent(files uint32) error { return fmt.Errorf("%d of the output files cannot be sent", files) }

// holder returns the pilot or hub that currently has a result set.
func (o *Outputs) holder(set *ResultSet) wire.NodeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return set.Holder
}

// minReported is the smallest size in bytes for which [Config.Receiving] is called.
const minReported = 1e6

// reportSize records the size of a set whose download begins, and calls [Config.Receiving].
func (o *Outputs) reportSize(ctx context.Context, set *ResultSet, size int64) {
	o.mu.Lock()
	set.size = size
	holder := set.Holder
	total := int64(0)
	for other := range o.receiving {
		if other.Holder == holder {
			total += other.size
		}
	}
	o.mu.Unlock()

	if o.cfg.Receiving != nil && total >= minReported {
		o.cfg.Receiving(ctx, holder, total)
	}
}

// largeOutput is the total size in bytes of output files above which the user is warned.
const largeOutput = 10e9

// countBytes counts the size of a set, and warns once when the total becomes large.
func (o *Outputs) countBytes(size int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.bytes
	o.bytes += size
	if before <= largeOutput && o.bytes > largeOutput {
		text := fmt.Sprintf("downloading %s of output files", bytesize.Format(o.bytes))
		o.cfg.Events.Emit(record.Warned{Text: hint.Add(text, "add --return GLOB to download only the matching files")})
	}
}

// Receiving reports whether a result set is being downloaded.
func (o *Outputs) Receiving() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.receiving) > 0
}

// HasReceived reports whether the download of any result set has begun.
func (o *Outputs) HasReceived() bool { return o.received.Load() }

// StopReceiving stops all downloads of results. Result sets that have not arrived completely are left on
// their hosts (see [Outputs.Leave]), and so are later ones. It reports whether a download was in progress.
func (o *Outputs) StopReceiving() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stopped = true
	for _, cancel := range o.receiving {
		cancel(ErrRunEnded)
	}
	return len(o.receiving) > 0
}

// Sync writes files and directory trees in the output directory to the disk. It must return before a pilot
// or hub is asked to delete its copy. Calls that are made while the disk is busy share one sync.
func (o *Outputs) Sync(names ...string) error {
	s := &o.syncer
	s.mu.Lock()
	if s.next == nil {
		s.next = new(syncBatch)
	}
	batch := s.next
	batch.names = append(batch.names, names...)
	s.mu.Unlock()

	s.disk.Lock()
	defer s.disk.Unlock()
	s.mu.Lock()
	first := s.next == batch
	if first {
		s.next = nil
	}
	s.mu.Unlock()

	if first {
		batch.err = o.cfg.Out.Sync(batch.names...)
		if batch.err == nil && !s.named {
			s.named = true
			disk.Sync(filepath.Dir(o.cfg.Out.Path)) //nolint:errcheck // the parent need not be readable
		}
	}
	return batch.err
}

// A syncer combines concurrent calls of [Outputs.Sync].
type syncer struct {
	mu   sync.Mutex
	next *syncBatch // collects the names of new calls; nil if there are none

	disk  sync.Mutex // held during a sync
	named bool       // the output directory's entry in its parent has been synced
}

type syncBatch struct {
	names []string
	err   error
}

// localRequest returns a request that reads a file set from a source in this process.
func localRequest(ctx context.Context, source staging.Source, set staging.Name) staging.Request {
	request := staging.LocalRequest(ctx, func(wire.JobID) (staging.Source, error) { return source, nil })
	request.Set = set
	return request
}
