package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// jobInputs is the state of a job's input files that its workers on this pilot share. Its directory contains:
//
//	internal/   the files that are meant for the pilot: the table of tasks, and long arguments
//	read-only/  the read-only inputs, after a purge has taken the tree that pilots share
//
// It also has the [purgeMarker] of the other inputs.
type jobInputs struct {
	files *staging.Inputs
	dir   string
	// lowerDir is the directory for the one copy of the inputs, for workers that use overlayfs. They see its path, so it is short.
	lowerDir string
	size     inputSize
	pacer    copyPacer
	// needsCopies holds the reason why the job has turned out to be unsuitable for overlayfs, or nil.
	needsCopies atomic.Pointer[error]
	lostCopy    atomic.Bool // a purge has taken the inputs of a worker, whose copy may be on another file system
	advised     atomic.Bool // see [adviseReadOnly]

	projectMount projectMount

	mu       sync.Mutex  // also held while the pilot adds files to lower
	opened   atomic.Bool // markers is set
	oldest   int64       // the result of [staging.Inputs.OldestTime]
	markers  []*purgeMarker
	internal *os.Root       // nil if there are no such files
	lower    *staging.Lower // nil until the first worker with overlayfs is ready
	giveBack func()         // nil until lowerDir is written
}

// open examines the inputs and writes the internal files, unless an earlier call has done that.
func (in *jobInputs) open(ctx context.Context, p *wire.Program) (err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	files := in.files
	if in.opened.Load() || files.Set.Root.IsZero() {
		return nil
	}

	files.Internal = slices.DeleteFunc([]string{p.Table, p.ArgumentsFile}, func(name string) bool { return name == "" })
	files.ReadOnly = p.ReadOnly
	in.markers = nil
	if err := errors.Join(in.writeMarker(ctx), in.writeReadOnly(ctx)); err != nil {
		return err
	}
	if len(files.Internal) > 0 {
		if err := in.writeInternal(ctx); err != nil {
			return err
		}
	}

	in.size, err = measureInputs(ctx, files, p.Dir)
	if err == nil && in.size.large > 0 && sharesBlocks(filepath.Dir(in.dir)) {
		in.size.discountLargeFiles()
	}
	in.opened.Store(err == nil)
	return err
}

// writeMarker creates the marker for the writable inputs, if there are any.
func (in *jobInputs) writeMarker(ctx context.Context) error {
	oldest, err := in.files.OldestTime(ctx)
	if err != nil || oldest == 0 {
		return err
	}
	in.oldest = oldest
	if err := os.MkdirAll(in.dir, 0o700); err != nil {
		return err
	}
	return staging.WriteMarker(in.addMarker(in.dir), oldest)
}

// addMarker adds the marker in a directory to in.markers, and returns its path.
func (in *jobInputs) addMarker(dir string) string {
	m := &purgeMarker{path: filepath.Join(dir, staging.TreeMarker), isRenewed: in.files.RenewedAt != 0}
	in.markers = append(in.markers, m)
	return m.path
}

func (in *jobInputs) writeReadOnly(ctx context.Context) (err error) {
	files := in.files
	if len(files.ReadOnly) == 0 {
		return nil
	}

	files.ReadOnlyDir, err = files.Store.ReadOnlyTree(ctx, staging.ReadOnlyRequest{
		Job:       files.Job,
		Set:       files.Set,
		Paths:     files.ReadOnly,
		RenewedAt: files.RenewedAt,
		OwnDir:    filepath.Join(in.dir, "read-only"),
	})
	in.addMarker(files.ReadOnlyDir)
	return err
}

// isPurged reports whether a purge has taken some of the inputs.
func (in *jobInputs) isPurged() bool {
	return in.lostCopy.Load() || (in.opened.Load() && findGone(in.markers) != nil)
}

func (in *jobInputs) writeInternal(ctx context.Context) (err error) {
	if in.internal == nil {
		if in.internal, err = makeRoot(filepath.Join(in.dir, "internal")); err != nil {
			return err
		}
	}
	return in.files.CopyInternal(ctx, in.internal)
}

// makeRoot creates a private directory with its parents, and opens it.
func makeRoot(dir string) (*os.Root, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return os.OpenRoot(dir)
}

// writeLower fills in.lowerDir, unless an earlier call has done so.
func (in *jobInputs) writeLower(ctx context.Context) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.giveBack != nil {
		return nil
	}

	project, err := makeRoot(filepath.Join(in.lowerDir, staging.ProjectDir))
	if err != nil {
		return err
	}
	defer project.Close()
	in.giveBack, err = in.files.Relocate(ctx, project)
	if err == nil {
		err = os.Mkdir(filepath.Join(in.lowerDir, staging.TempDir), 0o700)
	}
	if err != nil {
		return errors.Join(err, in.removeLower())
	}
	return nil
}

// openLower returns the lower layer. The first call records its contents, so the pilot must have added its links.
func (in *jobInputs) openLower(ctx context.Context, notifier *changes.Notifier) (_ *staging.Lower, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.lower == nil {
		in.lower, err = staging.OpenLower(ctx, in.lowerDir, notifier)
	}
	return in.lower, err
}

// addLink creates a link among the inputs in root, unless a file or a directory with entries has its path. The error
// then matches [fs.ErrExist]. Workers that share the inputs all add the same links, and only the first changes anything.
func (in *jobInputs) addLink(root *os.Root, link wire.Link) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if target, err := root.Readlink(link.Path); err == nil && target == link.Target {
		return nil
	}
	return replaceWithLink(root, link)
}

func (in *jobInputs) removeLower() error {
	if in.giveBack != nil {
		in.giveBack()
		in.giveBack = nil
	}
	return disk.Remove(in.lowerDir)
}

// close removes the directory. It must be called before the job's files are removed from the store.
func (in *jobInputs) close() error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.internal != nil {
		in.internal.Close()
	}
	if in.lower != nil {
		in.lower.Close()
	}
	if err := errors.Join(in.removeLower(), disk.Remove(in.dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the shared input files: %w", err)
	}
	return nil
}

// sharesBlocks reports whether copies of a file in dir can share its blocks, as on XFS and Btrfs.
func sharesBlocks(dir string) bool {
	var files [2]*os.File
	for i := range files {
		f, err := os.CreateTemp(dir, "clone-")
		if err != nil {
			return false
		}
		defer os.Remove(f.Name())
		defer f.Close()
		files[i] = f
	}
	_, err := files[0].Write(make([]byte, 64<<10))
	return err == nil && disk.ShareBlocks(files[1], files[0], 0)
}
