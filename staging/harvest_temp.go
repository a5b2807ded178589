package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Temporary describes a program's own directory for temporary files. If a link among the results leads to a file or
// directory in it, a copy of that replaces the link. The zero value stands for a program without such a directory.
type Temporary struct {
	// Dir is the directory, whose parents must be trusted. If it is empty, the directory is [TempDir] in the workspace.
	Dir string
	// Aliases are the absolute paths under which the program sees the directory.
	Aliases []string
	// Clear, if not nil, removes the temporary files. It is called before the results are moved, which may need the space.
	Clear func() error
}

// openTemp opens the directory for temporary files.
func (h *harvest) openTemp() (*os.Root, error) {
	if dir := h.sel.Temp.Dir; dir != "" {
		return disk.OpenRoot(dir)
	}
	if !h.hasTempDir {
		return nil, fs.ErrNotExist
	}
	return disk.OpenDir(h.space.root, TempDir)
}

// findTemporary returns the path in the directory for temporary files that an absolute target names, or "" if there is
// no regular file or directory. A link to the whole directory is a way to use it, and does not make its files results.
func (h *harvest) findTemporary(target string) (name string, isDir bool) {
	for _, dir := range h.sel.Temp.Aliases {
		if rel, inside := below(dir, target); inside {
			name = filepath.ToSlash(rel)
		}
	}
	if name == "" {
		return "", false
	}

	temp, err := h.openTemp()
	if err != nil {
		return "", false
	}
	defer temp.Close()
	info, err := temp.Stat(name)
	if err != nil || (!info.IsDir() && !info.Mode().IsRegular()) {
		return "", false
	}
	return name, info.IsDir()
}

// replaceTempLinks replaces the links among the results that lead to temporary files with copies.
func (h *harvest) replaceTempLinks(ctx context.Context) error {
	if len(h.tempLinks) == 0 {
		return nil
	}
	temp, err := h.openTemp()
	if err != nil {
		return err
	}
	defer temp.Close()

	for _, o := range h.found {
		target := h.tempLinks[o.path]
		if target == "" || h.destination(o) == "" {
			continue
		}
		if err := h.replaceTempLink(ctx, o, temp, target); err != nil {
			disk.RemoveBelow(h.space.root, o.path) //nolint:errcheck // the error of the copy is reported
			name, _ := inProject(o.path)
			return fmt.Errorf("copy the target of the link %s from $TMPDIR: %w", name, err)
		}
	}
	return nil
}

func (h *harvest) replaceTempLink(ctx context.Context, link output, temp *os.Root, target string) error {
	root := h.space.root
	if err := root.Remove(link.path); err != nil {
		return err
	}
	if !link.isDir {
		return copyRegular(root, link.path, temp, target)
	}

	dir, err := disk.OpenDir(temp, target)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := h.space.cfg.Umask.Mkdir(root, link.path, 0o777); err != nil {
		return err
	}

	walker := changes.Walker{Visit: func(e *changes.Entry) error {
		to := path.Join(link.path, e.Path)
		name, _ := inProject(to)
		switch mode := e.Info.Mode(); {
		case mode.IsDir():
			return errors.Join(e.Err, makeDir(root, to, mode.Perm()|0o700))
		case h.outputs.excludes(name):
			return nil
		case mode.IsRegular():
			return copyRegular(root, to, e.Dir, e.Base)
		case mode&fs.ModeSymlink != 0:
			text, err := e.Dir.Readlink(e.Base)
			if err != nil {
				return err
			}
			return root.Symlink(text, to)
		}
		return nil // a socket or a named pipe has no content
	}}
	return walker.Walk(ctx, dir)
}

// copyRegular copies a regular file, with its permissions and modification time, to a name that does not exist.
func copyRegular(to *os.Root, newName string, from *os.Root, oldName string) error {
	in, err := disk.FS{Dir: from}.OpenRegular(oldName)
	if err != nil {
		return err
	}
	defer in.Close()
	return disk.CopyFile(to, newName, in)
}

// clearTemp removes the temporary files.
func (h *harvest) clearTemp() (err error) {
	if h.hasTempDir {
		err = disk.RemoveBelow(h.space.root, TempDir)
	}
	if h.sel.Temp.Clear != nil {
		err = errors.Join(err, h.sel.Temp.Clear())
	}
	return err
}
