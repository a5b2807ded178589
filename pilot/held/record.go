package held

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/spool"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A Record describes a bundle that is held in its directory.
type Record struct {
	Site     string      // the hubs of two sites may share a directory
	Pilot    wire.NodeID // the pilot that has made the bundle
	Handover wire.Handover
	Origin   int64 // see [ClockOrigin]
	Outputs  []spool.Stored
	Dirs     []string // see parked.go

	path string // the file that has the record
}

// ClockOrigin returns when the monotonic clock of a node was 0, in nanoseconds since 1970, given its present reading.
// The times in a record are on its writer's clock.
func ClockOrigin(now mono.Instant) int64 { return time.Now().Add(-now.Elapsed()).UnixNano() }

// Path returns the path of the record's file.
func (r *Record) Path() string { return r.path }

// NewPath gives the record a new path in dir, and returns it.
func (r *Record) NewPath(dir string) string {
	r.path = filepath.Join(dir, RecordPrefix+rand.Text())
	return r.path
}

// Write completes the index, and then writes the record of a copy. The record and the outputs are in the index's
// directory. It syncs everything, because the original may be deleted as soon as Write has returned.
func (r *Record) Write(index *Index, outputs []*spool.Spool) error {
	if err := index.sync(r.setOutputs(outputs)); err != nil {
		return err
	}
	if err := index.flush(); err != nil {
		return err
	}
	if err := r.encode(); err != nil {
		return err
	}
	return errors.Join(index.disk.SyncTrees(r.path), disk.Sync(filepath.Dir(index.dir)))
}

// setOutputs sets r.Outputs, and returns the paths of their files.
func (r *Record) setOutputs(outputs []*spool.Spool) (paths []string) {
	r.Outputs = nil
	for _, s := range outputs {
		output := s.Stored()
		if output.Path != "" {
			paths = append(paths, output.Path)
			output.Path = filepath.Base(output.Path)
		}
		r.Outputs = append(r.Outputs, output)
	}
	return paths
}

// encode writes the record's file.
func (r *Record) encode() error {
	data, err := wire.EncodeLocal(r)
	if err != nil {
		return err
	}
	return disk.Replace(r.path, stored.Mark(data, stored.Results))
}

// Read reads and validates the record with the given path.
func Read(path string) (*Record, error) {
	data, err := disk.ReadMarked(path, stored.Results)
	if err != nil {
		return nil, err
	}

	r := &Record{path: path}
	if err := wire.DecodeLocal(data, r); err != nil {
		return nil, err
	}
	if err := r.Handover.Validate(); err != nil {
		return nil, err
	}

	if len(r.Outputs) > 2 {
		return nil, fmt.Errorf("%w: the record has %d outputs", wire.ErrInvalid, len(r.Outputs))
	}
	for _, name := range r.Dirs {
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("%w: the directory %.200q is outside the record's directory", wire.ErrInvalid, name)
		}
	}
	for _, output := range r.Outputs {
		if output.Path != "" && !filepath.IsLocal(output.Path) {
			return nil, fmt.Errorf("%w: the output %.200q is outside the record's directory", wire.ErrInvalid, output.Path)
		}
		if err := output.Validate(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// OpenOutputs returns the spools of the record's outputs.
func (r *Record) OpenOutputs(log *slog.Logger) (spools []*spool.Spool) {
	for _, output := range r.Outputs {
		if output.Path != "" {
			output.Path = filepath.Join(filepath.Dir(r.path), output.Path)
		}
		spools = append(spools, output.Open(log))
	}
	return spools
}

// ReadOutputs stores the stdout and stderr of worker w in dir. After an error it returns the complete spools too.
func ReadOutputs(r io.Reader, job wire.JobID, w *wire.WorkerEnd, dir string, reserve func(int64) error, log *slog.Logger) ([]*spool.Spool, error) {
	var spools []*spool.Spool
	for i, size := range []int64{w.Result.Stdout, w.Result.Stderr} {
		key := wire.Output{Job: job, Rank: w.Attempt.Rank, Attempt: w.Attempt.Attempt, FD: uint8(i + 1)}
		s, err := spool.TakeOver(r, key, size, dir, reserve, log)
		if err != nil {
			return spools, err
		}
		spools = append(spools, s)
	}
	return spools, nil
}
