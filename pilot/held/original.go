package held

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Names in the directory of an [Original].
const (
	originalName   = RecordPrefix + "original"
	unsendableName = RecordPrefix + "unsendable" // see [Original.KeepUnsendable]
	leftName       = RecordPrefix + "left"       // see [Original.LeaveToHub]
	filesName      = "files"
	listsName      = "manifests"
)

// An Original is the directory in which a pilot holds a bundle that it has made. The files are not copied, and keep
// their names, so the user can also take those that cannot be sent.
type Original struct {
	dir             string
	keepsUnsendable bool
}

// NewOriginal creates the directory of a bundle in a session's directory. Unless from is empty, it moves that directory
// with the bundle's files to [Original.Files].
func NewOriginal(sessionDir, from string) (*Original, error) {
	o := &Original{dir: filepath.Join(sessionDir, DirPrefix+rand.Text())}
	if err := os.Mkdir(o.dir, 0o700); err != nil {
		return nil, err
	}
	if from == "" {
		return o, nil
	}

	if err := os.Rename(from, o.Files()); err != nil {
		return nil, errors.Join(err, os.Remove(o.dir))
	}
	return o, nil
}

// Files returns the path of the directory with the bundle's files.
func (o *Original) Files() string { return filepath.Join(o.dir, filesName) }

// KeepUnsendable makes [Original.Hold] write a record that stays until the user discards it, because the bundle has files
// that cannot be sent. No hub offers that record. A bundle of tasks gets its ordinary one too, so that a hub can deliver
// the rest. A worker's does not, because the launcher never releases an incomplete worker.
func (o *Original) KeepUnsendable() { o.keepsUnsendable = true }

// Hold writes the bundle's index and record. The source serves its manifests, and is nil for a bundle without files. A
// worker's stdout and stderr are read from outputs; see [ReadOutputs].
func (o *Original) Hold(ctx context.Context, r *Record, source staging.Source, outputs io.Reader, log *slog.Logger) error {
	b := &r.Handover.Bundle
	if b.Worker != nil {
		spools, err := ReadOutputs(outputs, r.Handover.Job, b.Worker, o.dir, func(int64) error { return nil }, log)
		if err != nil {
			return err
		}
		r.setOutputs(spools)
	}

	var index, lists bytes.Buffer
	if !b.Root.IsZero() {
		if err := describe(ctx, source, staging.Name{Root: b.Root, Times: b.Times}, &index, &lists); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(o.dir, listsName), lists.Bytes(), 0o600); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(o.dir, indexName), index.Bytes(), 0o600); err != nil {
		return err
	}

	// The ordinary record comes first, because a hub's search reads a directory only once.
	if !o.keepsUnsendable || b.Worker == nil {
		r.path = filepath.Join(o.dir, originalName)
		if err := r.encode(); err != nil || !o.keepsUnsendable {
			return err
		}
	}
	r.path = filepath.Join(o.dir, unsendableName)
	return r.encode()
}

// describe writes the manifests of a set to lists, and the locations of those and of all chunks to index.
func describe(ctx context.Context, source staging.Source, set staging.Name, index, lists *bytes.Buffer) error {
	add := func(l store.Location) { _ = wire.WriteValue(index, l) } // a buffer does not fail

	return staging.Describe(ctx, source, set, staging.Description{
		List: func(d wire.Digest, data []byte) error {
			add(store.Location{Digest: d, Path: listsName, Offset: int64(lists.Len()), Size: int64(len(data))})
			lists.Write(data)
			return nil
		},
		File: func(f *wire.File) {
			var offset int64
			for _, c := range f.Chunks {
				if !c.IsHole() {
					add(store.Location{Digest: c.Digest, Path: filepath.Join(filesName, f.Path), Offset: offset, Size: int64(c.Size)})
				}
				offset += int64(c.Size)
			}
		},
	})
}

// Delete deletes the ordinary record, and then the directory, unless that has the record of [Original.KeepUnsendable].
func (o *Original) Delete() error {
	os.Remove(filepath.Join(o.dir, originalName)) // a hub may have deleted it
	if o.keepsUnsendable && HasRecords(o.dir) {
		return nil
	}
	return disk.Remove(o.dir)
}

// IsRemoved reports whether the directory is gone. A hub removes it when the launcher has released the bundle.
func (o *Original) IsRemoved() bool {
	_, err := os.Lstat(o.dir)
	return errors.Is(err, fs.ErrNotExist)
}

// LeaveToHub renames the record of a bundle that its pilot no longer offers. A hub would otherwise ignore the record for as
// long as that pilot lives, and a later launcher would run its tasks again.
func (o *Original) LeaveToHub(log *slog.Logger) {
	if err := os.Rename(filepath.Join(o.dir, originalName), filepath.Join(o.dir, leftName)); err != nil {
		log.Warn("cannot leave results to the hub", "error", err)
	}
}

// IsOriginal reports whether r is the record of an [Original]. Its pilot offers the bundle for as long as it can.
func (r *Record) IsOriginal() bool {
	return filepath.Base(r.path) == originalName || IsUnsendable(r.path)
}

// IsUnsendable reports whether the record with the given path was written after [Original.KeepUnsendable].
func IsUnsendable(path string) bool { return filepath.Base(path) == unsendableName }
