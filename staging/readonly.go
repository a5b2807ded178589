package staging

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// ReadOnlyTree returns a directory with the entries of a job's file set that are at or below the given
// paths. All workers of a host share the directory, and nothing in it is writable.
func (s *Store) ReadOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string) (string, error) {
	return s.readOnlyTree(ctx, job, set, paths, tree.AllLinks)
}

// ConfinedReadOnlyTree is like [Store.ReadOnlyTree] for a file set that was built at another site. It omits the
// symbolic links that point outside the set.
func (s *Store) ConfinedReadOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string) (string, error) {
	return s.readOnlyTree(ctx, job, set, paths, tree.InnerLinks)
}

func (s *Store) readOnlyTree(ctx context.Context, job wire.JobID, set Name, paths []string, links tree.LinkRule) (string, error) {
	if !s.Holds(job, set.Root) {
		return "", errors.New("the job's files are not on this host")
	}

	policy := inputPolicy()
	policy.Links = links
	policy.HardLinks = false // large files are hard-linked to the store's copies instead of to each other
	policy.ReadOnly = true
	wanted := func(f *wire.File) bool {
		return isReadOnly(f.Path, paths) || slices.ContainsFunc(paths, func(p string) bool { return isBelow(p, f.Path) })
	}

	return s.Tree(ctx, job, func(dir string) error {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return s.materialize(ctx, set, root, policy, wanted)
	})
}

// MaterializeReadOnly is like [Materialize], but no file is writable. Large files are then hard links to the store's
// copies where that is possible.
func MaterializeReadOnly(ctx context.Context, set Name, store *Store, root *os.Root) error {
	policy := inputPolicy()
	policy.HardLinks = false
	policy.ReadOnly = true
	return store.materialize(ctx, set, root, policy, func(*wire.File) bool { return true })
}

func isReadOnly(path string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return path == p || isBelow(path, p) })
}
