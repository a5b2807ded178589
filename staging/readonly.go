package staging

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A ReadOnlyRequest selects the entries of a job's file set that are at or below some paths.
type ReadOnlyRequest struct {
	Job   wire.JobID
	Set   Name
	Paths []string
	// Confined omits the symbolic links that point outside the set, as is needed for one that was built at another site.
	Confined bool
	// RenewedAt is that of [tree.Policy]. Unless it is 0, the tree is written to the new directory OwnDir, which the
	// caller must remove.
	RenewedAt int64
	OwnDir    string
}

// ReadOnlyTree returns a directory with the requested entries and a [TreeMarker]. All workers of a host share the
// directory, and no entry is writable.
func (s *Store) ReadOnlyTree(ctx context.Context, r ReadOnlyRequest) (string, error) {
	if !s.Holds(r.Job, r.Set.Root) {
		return "", errors.New("the job's files are not on this host")
	}

	policy := renewedPolicy(r.RenewedAt)
	if r.Confined {
		policy.Links = tree.InnerLinks
	}
	policy.HardLinks = false // large files are hard-linked to the store's copies instead of to each other
	policy.ReadOnly = true
	wanted := func(f *wire.File) bool {
		return isReadOnly(f.Path, r.Paths) || slices.ContainsFunc(r.Paths, func(p string) bool { return isBelow(p, f.Path) })
	}

	fill := func(dir string) error {
		oldest, err := s.oldestTime(ctx, r.Set, r.RenewedAt, wanted)
		if err != nil {
			return err
		}
		if err := WriteMarker(filepath.Join(dir, TreeMarker), cmp.Or(oldest, policy.DefaultTime)); err != nil {
			return err
		}

		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return s.materialize(ctx, r.Set, root, policy, wanted)
	}

	if r.RenewedAt == 0 {
		return s.Tree(ctx, r.Job, fill)
	}
	if err := errors.Join(disk.Remove(r.OwnDir), os.MkdirAll(r.OwnDir, 0o700)); err != nil { // an earlier try may have failed
		return "", err
	}
	return r.OwnDir, fill(r.OwnDir)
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
