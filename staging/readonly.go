package staging

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ReadOnlyTree returns a directory with those entries of a job's set that are at some paths, or below them, for all
// workers of a host: nobody has the right to write there.
func (s *Store) ReadOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string) (string, error) {
	return s.readOnlyTree(ctx, job, set, paths, false)
}

// ConfinedReadOnlyTree is [Store.ReadOnlyTree] for a set that another site has made. It leaves out
// the links that lead out of the set.
func (s *Store) ConfinedReadOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string) (string, error) {
	return s.readOnlyTree(ctx, job, set, paths, true)
}

func (s *Store) readOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string, confined bool) (string, error) {
	if !s.Holds(job, set.Root) {
		return "", errors.New("the job's files are not here")
	}
	return s.Tree(ctx, job, func(dir string) error { return s.fillReadOnly(ctx, set, dir, paths, confined) })
}

func (s *Store) fillReadOnly(ctx context.Context, set Name, dir string, paths []string, confined bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	wanted := func(f *wire.File) bool {
		if confined && f.Mode&wire.ModeLink != 0 && !staysInside(f.Path, f.Link) {
			return false
		}
		return isReadOnly(f.Path, paths) || slices.ContainsFunc(paths, func(p string) bool { return isBelow(p, f.Path) })
	}
	if err := (tree{top: root, store: s, readOnly: true, wanted: wanted}).materialize(ctx, set); err != nil {
		return err
	}
	for f, err := range s.Files(ctx, set) { // files have their modes already
		if err == nil && f.Mode&wire.ModeDir != 0 && wanted(f) {
			err = root.Chmod(filepath.FromSlash(f.Path), fs.FileMode(f.Mode&0o555|0o500))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// MaterializeWithReadOnly is [Materialize] where what is at some paths has been shared in the directory
// dir: links lead there.
func MaterializeWithReadOnly(ctx context.Context, set Name, store *Store, root *os.Root, paths []string, dir string) error {
	if err := materialize(ctx, set, store, root, func(f *wire.File) bool { return !isReadOnly(f.Path, paths) }); err != nil {
		return err
	}
	for _, p := range paths {
		name := filepath.FromSlash(p)
		if err := root.Symlink(filepath.Join(dir, name), name); err != nil {
			return err
		}
	}
	return nil
}

func isReadOnly(path string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return path == p || isBelow(path, p) })
}
