package staging

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Spare is the project of a finished workspace, without its results. It can become the project of one later workspace,
// whose inputs may differ. Only the files that differ are then written, and nothing else is deleted.
//
// A file is used again only if both file sets list it with the same content, mode and time, and it is still as it was
// before the earlier program started.
type Spare struct {
	dir       string
	listed    *leaf // the inputs of the earlier workspace
	renewedAt int64 // see [Inputs]
	baseline  *changes.Baseline
}

// FinishWithSpare is like [Workspace.Finish], but moves the rest of the project to the new directory dir instead of
// deleting it. The spare is nil if that is not possible, or without [WorkspaceConfig].LeavesSpare.
func (w *Workspace) FinishWithSpare(ctx context.Context, sel Selection, dir string) (Moved, *Spare, error) {
	listed, err := w.cfg.Inputs.list(ctx)
	if err != nil || !w.hasSameDirs() {
		moved, err := w.Finish(ctx, sel)
		return moved, nil, err
	}

	rest := "rest-" + rand.Text()
	moved, err := w.finish(ctx, sel, rest)
	if err != nil {
		return moved, nil, err
	}
	if !moved.Any {
		rest = ProjectDir
	}

	// If this fails, the files have been deleted, or will be with the workspace.
	if os.Rename(filepath.Join(w.cfg.Dir, rest), dir) != nil {
		return moved, nil, nil
	}
	return moved, &Spare{dir: dir, listed: listed, renewedAt: w.cfg.Inputs.RenewedAt, baseline: w.tracker.Baseline}, nil
}

// recordDirs returns the attributes of the project's directories, by path. It returns nil if the project cannot become a
// spare, because some changes to it could not be found.
func (w *Workspace) recordDirs() map[string]string {
	if w.cfg.Lower != nil || changes.MissesMappedWrites(w.cfg.Dir) {
		return nil
	}

	dirs := make(map[string]string)
	for name, f := range w.tracker.Baseline.All() {
		if !f.Mode.IsDir() || !isBelow(name, parent(ProjectDir)) {
			continue
		}
		attributes, err := disk.DirAttributes(w.root, name)
		if err != nil {
			return nil
		}
		dirs[name] = attributes
	}
	return dirs
}

// hasSameDirs reports whether the remaining directories of the project are known to have their recorded attributes.
// Otherwise an access control list that one program has set would apply to the files of the next.
func (w *Workspace) hasSameDirs() bool {
	for name, recorded := range w.dirs {
		attributes, err := disk.DirAttributes(w.root, name)
		isGone := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		if !isGone && attributes != recorded {
			return false
		}
	}
	return w.dirs != nil
}

// setRestAside leaves only the results in [ProjectDir], and all other entries in the directory d.rest. It moves the
// results, because a rename changes the stamp of a file. If that fails, as on a full disk, it deletes the other entries.
func (d *resultDir) setRestAside(ctx context.Context) error {
	results := d.rest + "-results"
	var done [][2]string
	move := func(from, to string) error {
		err := d.from.Rename(from, to)
		if err == nil {
			done = append(done, [2]string{from, to})
		}
		return err
	}

	err := d.moveResultsTo(results, move)
	if err == nil {
		err = move(ProjectDir, d.rest)
	}
	if err == nil {
		err = move(results, ProjectDir)
	}
	if err == nil {
		d.close()
		d.root, err = openProject(d.from)
		return err
	}

	for _, m := range slices.Backward(done) {
		if err := d.from.Rename(m[1], m[0]); err != nil {
			return err
		}
	}
	return d.prune(ctx)
}

// moveResultsTo creates a directory in the workspace, and calls move to fill it with the results.
func (d *resultDir) moveResultsTo(dir string, move func(from, to string) error) error {
	if err := d.from.Mkdir(dir, 0o700); err != nil {
		return err
	}

	moved := "" // the last entry that was moved with its contents
	for _, name := range slices.SortedFunc(maps.Keys(d.names), wire.ComparePaths) {
		if moved != "" && isBelow(name, moved) {
			continue
		}
		info, err := d.root.Lstat(name)
		switch {
		case err != nil: // the error is returned below
		case d.names[name]:
			moved = name
			err = move(join(ProjectDir, name), join(dir, name))
		default:
			err = makeDir(d.from, join(dir, name), info.Mode())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// MoveTo makes the spare the project of the workspace in the directory dir, which must not have one yet. The caller must
// then call [Inputs.CopyOver].
func (s *Spare) MoveTo(dir string) error {
	project := filepath.Join(dir, ProjectDir)
	if err := errors.Join(os.MkdirAll(filepath.Dir(project), 0o700), os.Chmod(s.dir, 0o700)); err != nil {
		return err
	}
	return os.Rename(s.dir, project)
}

// Remove deletes a spare that has not been moved.
func (s *Spare) Remove() error { return disk.Remove(s.dir) }

// CopyOver is like [Inputs.Copy] for the directory to which a spare was moved.
func (in *Inputs) CopyOver(ctx context.Context, root *os.Root, spare *Spare) error {
	listed, err := in.list(ctx)
	if err != nil {
		return err
	}

	kept := make(map[string]bool, len(listed.files))
	isInput := func(e *changes.Entry) (i int, ok bool) {
		name, _ := inProject(e.Path)
		i, ok = listed.find(name)
		return i, ok && in.Contains(&listed.files[i])
	}
	isInputDir := func(e *changes.Entry) bool {
		i, ok := isInput(e)
		old := spare.baseline.Lookup(e.Path) // a directory that the program has created may have any attributes
		ok = ok && old != nil && old.Mode.IsDir()
		isListedAsDir := ok && listed.files[i].Mode&wire.ModeDir != 0
		ownerHasAccess := e.Info.Mode()&0o700 == 0o700
		return isListedAsDir && e.Info.IsDir() && ownerHasAccess
	}

	walker := changes.Walker{Prefix: ProjectDir, Enter: isInputDir, Visit: func(e *changes.Entry) error {
		if e.Info.IsDir() && isInputDir(e) {
			return e.Err
		}
		i, ok := isInput(e)
		if ok && spare.renewedAt == in.RenewedAt && spare.has(e, &listed.files[i], listed.time(i)) {
			kept[listed.files[i].Path] = true
			return nil
		}
		return disk.RemoveBelow(e.Dir, e.Base)
	}}
	if err := walker.Walk(ctx, root); err != nil {
		return err
	}

	isMissing := func(f *wire.File) bool { return !kept[f.Path] && in.Contains(f) }
	return in.write(ctx, root, isMissing, nil)
}

// has reports whether an entry of the spare is the regular file f with the given modification time.
func (s *Spare) has(e *changes.Entry, f *wire.File, modified int64) bool {
	i, found := s.listed.findRegular(f.Path)
	if !found || !e.Info.Mode().IsRegular() {
		return false
	}

	old := &s.listed.files[i]
	sameContent := old.Size == f.Size && old.Offset == f.Offset && slices.Equal(old.Chunks, f.Chunks)
	sameMetadata := old.Mode == f.Mode && s.listed.time(i) == modified
	hasHardLinks := old.Inode != 0 || f.Inode != 0
	if !sameContent || !sameMetadata || hasHardLinks {
		return false
	}

	// The installation of packages may have changed the file before the baseline was taken. Some file systems store
	// whole seconds.
	policy := renewedPolicy(s.renewedAt)
	wasAsListed := e.Info.Size() == f.Size && e.Info.ModTime().Unix() == time.Unix(0, policy.FileTime(modified)).Unix()
	return wasAsListed && s.baseline.Matches(e)
}
