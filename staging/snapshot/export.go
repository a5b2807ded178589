package snapshot

import (
	"cmp"
	"context"
	"os"
	"path"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Exported describes how the files that [Export] wrote differ from the snapshot.
type Exported struct {
	Skipped     []string // the symbolic links that lead out of the directory
	Substitutes []tree.Substitute
}

// Export writes a checkpoint into a directory on the user's machine, from which [ReadCheckpoint] restores it. If that
// machine has no links, only their text is stored, because the copy of a target would be written again for each
// checkpoint.
func Export(ctx context.Context, v *Version, root *os.Root, umask disk.Umask) (Exported, error) {
	w := NewWriter(root, umask)
	defer w.Close()
	w.Policy.Conflict = tree.Rename
	w.Policy.Lenient = true

	skipped, err := writeAll(ctx, w, v, withParents(v.Files))
	return Exported{skipped, w.Substitutes()}, err
}

// withParents returns the files of a snapshot with all the directories above them, in order.
func withParents(files []File) []File {
	listed := map[string]bool{".": true}
	var all []File
	for _, f := range files {
		first := len(all)
		for dir := path.Dir(f.Path); !listed[dir]; dir = path.Dir(dir) {
			listed[dir] = true
			all = append(all, File{File: wire.File{Path: dir, Mode: wire.ModeDir | 0o777}})
		}
		slices.Reverse(all[first:])
		listed[f.Path] = true
		all = append(all, f)
	}
	return all
}

// ReadCheckpoint returns the checkpoint in a directory, or nil if there is none. No program may be writing
// to the directory. The checkpoint has the names and links for which [Export] has stored substitutes.
func ReadCheckpoint(ctx context.Context, cfg Config) (*Version, error) {
	root, err := disk.OpenRoot(cfg.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	lists := &tree.Lists{Root: root}
	belongs := InCheckpoint(cfg.Globs)
	t, err := newScanner(cfg, func(name string) bool {
		original := lists.Original(name)
		return belongs(original) || (original != name && cfg.Globs.Enters(original))
	})
	if err != nil {
		return nil, err
	}
	c := &Checkpoints{scanner: t}
	defer c.Close()
	v, err := c.TakeAll(ctx)
	if v == nil {
		return nil, cmp.Or(err, lists.Err)
	}

	var files []File
	for _, f := range v.Files {
		original := lists.Original(f.Path)
		if s, _ := lists.Lookup(f.Path); s.Link != "" {
			f = File{File: wire.File{Mode: wire.ModeLink | 0o777, Link: s.Link}}
		}
		f.Path = original
		if belongs(original) && path.Base(original) != tree.ListName {
			files = append(files, f)
		}
	}

	v.Files = files
	if err := cmp.Or(err, lists.Err, v.Seal()); err != nil || len(files) == 0 {
		v.Release()
		return nil, err
	}
	return v, nil
}
