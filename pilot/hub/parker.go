package hub

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A Parker moves results that the launcher cannot store to plain directories, which outlive this node and which the user
// can copy. It writes a [bundleRecord] beside them, so that a hub on this host can offer them to a later launcher. The
// record's index points into the files, so they are not copied. A Parker is safe for concurrent use.
type Parker struct {
	agent   *agent.Agent
	dir     *sessiondir.Dir
	results *sessiondir.Results
	log     *slog.Logger
}

// NewParker returns the Parker of a hub or pilot. Program and name are as in [Config].
func NewParker(a *agent.Agent, dir *sessiondir.Dir, program, name string, log *slog.Logger) *Parker {
	return &Parker{agent: a, dir: dir, results: sessiondir.NewResults(dir, program, name), log: log}
}

// Park moves the files of one of this pilot's bundles out of dir, which is empty if the bundle has no directory. It reads
// a worker's stdout and stderr from outputs; see [spool.Spool.HandOver].
func (p *Parker) Park(ctx context.Context, dir string, m *wire.Retain, outputs io.Reader) (wire.Retained, error) {
	return p.park(ctx, wire.NodeID{}, dir, m, outputs)
}

// park is like Park for a bundle of the given pilot, or of this node if pilot is zero. This node must serve the bundle's
// manifests. If outputs is nil, the worker's stdout and stderr are not stored.
func (p *Parker) park(ctx context.Context, pilot wire.NodeID, dir string, m *wire.Retain, outputs io.Reader) (wire.Retained, error) {
	if dir == "" {
		dir = p.dir.Own("empty-" + rand.Text())
		if err := os.Mkdir(dir, 0o700); err != nil {
			return wire.Retained{}, err
		}
		defer os.Remove(dir)
	}

	place, err := p.results.Park(dir, m)
	if err != nil || m.Offer == nil {
		return wire.Retained{Dir: place}, err
	}

	b := parkedBundle{Retain: m, place: place, rest: ".bundle-" + rand.Text()}
	if err := p.record(ctx, pilot, dir, b, outputs); err != nil {
		p.log.Warn("cannot record retained results, so zorilla attach will not find them", "error", err)
	}
	return wire.Retained{Dir: place}, nil
}

// record moves the files that remain in dir to the bundle's place, and writes the bundle's record.
func (p *Parker) record(ctx context.Context, pilot wire.NodeID, dir string, b parkedBundle, outputs io.Reader) error {
	r := bundleRecord{Pilot: pilot, Handover: *b.Offer, Origin: clockOrigin(p.agent), Dirs: b.dirs()}
	r.path = filepath.Join(b.place, retainedPrefix+rand.Text())
	err := p.agent.Call(ctx, func(now mono.Instant, n *core.Node) {
		if pilot.IsZero() {
			r.Pilot = n.Self().ID
		}
		r.Site = n.Self().Site
		r.Handover.Bundle = *r.Handover.Bundle.Shifted(now.Add(-b.Offer.Now).Elapsed(), now.Elapsed())
		r.Handover.Bundle.Host = n.Describe(r.Pilot).Name
	})
	if err != nil {
		return err
	}

	rest := filepath.Join(b.place, b.rest)
	if err := os.Mkdir(rest, 0o700); err != nil {
		return err
	}
	if !b.Bundle.IsWorker() {
		if err := os.Rename(dir, filepath.Join(rest, otherFiles)); err != nil {
			return err
		}
	}

	index := &blobIndex{
		dir:        b.place,
		disk:       bestEffortDisk{p.agent.System(), p.log},
		flushStore: func() error { return nil },
		unsynced:   make(map[string]bool),
	}
	if err := b.addBlobs(ctx, p.agent.Library(), index); err != nil {
		return err
	}
	spools, err := p.storeOutputs(&r, b.place, outputs)
	if err != nil {
		return err
	}
	return r.write(index, spools)
}

// A bestEffortDisk logs the errors of syncs, and does not return them.
//
// Parked files are the only copy of their results, so a record that is not synced is better than none. Without a record,
// the launcher would terminate the instance that has the files. See TestSyncFailsWhileResultIsRetained.
type bestEffortDisk struct {
	system.Disk
	log *slog.Logger
}

func (d bestEffortDisk) SyncTrees(paths ...string) error {
	if err := d.Disk.SyncTrees(paths...); err != nil {
		warnUnsynced(d.log, err)
	}
	return nil
}

func warnUnsynced(log *slog.Logger, err error) {
	log.Warn("cannot sync retained results, so a power failure may lose them", "error", err)
}

// storeOutputs stores the part of a worker's stdout and stderr that the launcher lacks. Without outputs it records that
// nothing is stored, so that a launcher reports a gap and does not wait for it.
func (p *Parker) storeOutputs(r *bundleRecord, place string, outputs io.Reader) ([]*spool.Spool, error) {
	job := r.Handover.Job
	w := r.Handover.Bundle.Worker
	if w == nil {
		return nil, nil
	}
	if outputs != nil {
		return readSpools(outputs, job, w, place, func(int64) error { return nil }, p.log)
	}

	for i, size := range []int64{w.Result.Stdout, w.Result.Stderr} {
		key := wire.Output{Job: job, Rank: w.Attempt.Rank, Attempt: w.Attempt.Attempt, FD: uint8(i + 1)}
		r.Outputs = append(r.Outputs, spool.Stored{Key: key, From: size, Size: size})
	}
	return nil, nil
}

// Names in [parkedBundle].rest.
const (
	otherFiles = "files"     // the bundle's files that belong to none of the retained tasks
	listsName  = "manifests" // the bundle's manifests and modification times
)

// A parkedBundle describes where the files of a bundle are after [sessiondir.Results.Park].
type parkedBundle struct {
	*wire.Retain
	place string // the directory that Park has returned
	rest  string // the name of a directory in place, for the files that only a launcher needs
}

// dirs returns the names of the bundle's directories in its place.
func (b parkedBundle) dirs() []string {
	if b.Bundle.IsWorker() {
		return []string{b.rest, sessiondir.WorkerName(b.Bundle.Worker)}
	}
	names := []string{b.rest}
	for _, t := range b.Tasks {
		names = append(names, sessiondir.TaskName(t))
	}
	return names
}

// locator returns a function that returns the path of a file of the bundle, given its name in the manifest.
func (b parkedBundle) locator() func(name string) string {
	if b.Bundle.IsWorker() {
		return func(name string) string { return filepath.Join(b.place, sessiondir.WorkerName(b.Bundle.Worker), name) }
	}

	moved := make(map[string]string, len(b.Tasks))
	for _, t := range b.Tasks {
		moved[strconv.FormatUint(uint64(t.Index), 10)] = sessiondir.TaskName(t)
	}
	return func(name string) string {
		top, below, _ := strings.Cut(name, "/")
		if dir, ok := moved[top]; ok {
			return filepath.Join(b.place, dir, below)
		}
		return filepath.Join(b.place, b.rest, otherFiles, name)
	}
}

// addBlobs stores the bundle's manifests, and adds them and the chunks of its files to index.
func (b parkedBundle) addBlobs(ctx context.Context, library *staging.Library, index *blobIndex) error {
	if b.Root.IsZero() {
		return nil
	}
	source, err := library.Lookup(b.Bundle.Job)
	if err != nil {
		return err
	}
	lists, err := os.OpenFile(filepath.Join(b.place, b.rest, listsName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	var written int64
	locate := b.locator()
	err = staging.Describe(ctx, source, staging.Name{Root: b.Root, Times: b.Times}, staging.Description{
		List: func(d wire.Digest, data []byte) error {
			index.add(store.Location{Digest: d, Path: lists.Name(), Offset: written, Size: int64(len(data))})
			written += int64(len(data))
			_, err := lists.Write(data)
			return err
		},
		File: func(f *wire.File) {
			path := locate(f.Path)
			if _, err := os.Lstat(path); err != nil {
				return // the file is in the job's output directory at this site
			}

			var offset int64
			for _, c := range f.Chunks {
				if !c.IsHole() {
					index.add(store.Location{Digest: c.Digest, Path: path, Offset: offset, Size: int64(c.Size)})
				}
				offset += int64(c.Size)
			}
		},
	})
	return errors.Join(err, lists.Close())
}
