package cleanup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// hostFiles gives access to the results on one host. A directory that is not private counts as missing.
type hostFiles interface {
	// exists reports whether dir exists.
	exists(ctx context.Context, dir host.Dir) (bool, error)

	// remove removes the named entries of dir, with their contents. It then removes dir and dir.Base, its parent, if
	// they are empty. It is not an error if dir does not exist.
	remove(ctx context.Context, dir host.Dir, names ...string) error
}

// filesOf returns the files of a host. If local is set, the host is the local site.
func filesOf(h *host.Host, local bool) hostFiles {
	if local {
		return localFiles{}
	}
	return remoteFiles{h}
}

// remoteFiles runs shell scripts over a login.
type remoteFiles struct{ host *host.Host }

var removeScript = host.InDir(`# Removes entries, and then the directory and its parent if they are empty.
gat_tell=yes
for name; do
	gat_remove "./$name" >&2
	[ ! -e "./$name" ] || exit
done
{ name=${PWD##*/} && cd -P .. && rmdir "./$name" && rmdir "../${PWD##*/}"; } 2>/dev/null
exit 0
`, gat.RemoveScript)

func (f remoteFiles) exists(ctx context.Context, dir host.Dir) (bool, error) {
	exists, _, err := f.host.Results(ctx, dir)
	return exists, err
}

func (f remoteFiles) remove(ctx context.Context, dir host.Dir, names ...string) error {
	ctx, cancel := whileResponsive(ctx, f.host.Gat)
	defer cancel()
	_, err := f.host.RunIn(ctx, dir, removeScript, nil, names...)
	if errors.Is(err, host.ErrGone) {
		return nil
	}
	return err
}

// localFiles uses the file system of this machine, which may have no shell.
type localFiles struct{}

// enter opens dir if it and its base are private. Otherwise it returns [host.ErrGone].
func (localFiles) enter(dir host.Dir) (*os.Root, error) {
	err := disk.CheckDir(dir.Base)
	var root *os.Root
	if err == nil {
		root, err = disk.OpenPrivate(dir.Path())
	}
	if errors.Is(err, fs.ErrNotExist) || disk.IsTaken(err) {
		return nil, fmt.Errorf("%s: %w", dir.Path(), host.ErrGone)
	}
	return root, err
}

func (f localFiles) exists(_ context.Context, dir host.Dir) (bool, error) {
	root, err := f.enter(dir)
	if errors.Is(err, host.ErrGone) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, root.Close()
}

func (f localFiles) remove(_ context.Context, dir host.Dir, names ...string) error {
	root, err := f.enter(dir)
	if errors.Is(err, host.ErrGone) {
		return nil
	}
	if err != nil {
		return err
	}
	root.Close() // Windows cannot remove an open directory

	for _, name := range names {
		err = errors.Join(err, disk.Remove(filepath.Join(dir.Path(), name)))
	}
	os.Remove(dir.Path()) // succeeds only if the directory is empty
	os.Remove(dir.Base)
	return err
}

var (
	_ hostFiles = remoteFiles{}
	_ hostFiles = localFiles{}
)
