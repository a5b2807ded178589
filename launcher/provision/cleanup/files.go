package cleanup

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// hostFiles gives access to the results on one host. A directory that is not private counts as missing.
type hostFiles interface {
	// subdirs returns the names in dir that begin with prefix and are directories, or links to directories. It is not
	// an error if dir does not exist.
	subdirs(ctx context.Context, dir host.Dir, prefix string) ([]string, error)

	// archive calls read with a tar archive of the named subdirectories of dir. It returns an error if the archive is
	// incomplete.
	archive(ctx context.Context, dir host.Dir, names []string, read func(io.Reader) error) error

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

// The scripts of remoteFiles.
var (
	subdirsScript = host.InDir(`# Lists the subdirectories whose names begin with $1.
for f in "$1"*; do [ -d "./$f" ] && echo "$f"; done
exit 0
`)
	archiveScript = host.InDir(`# Archives subdirectories.
exec tar -cf - "$@" 2>/dev/null
`)
	removeScript = host.InDir(`# Removes entries, and then the directory and its parent if they are empty.
gat_tell=yes
for name; do
	gat_remove "./$name" >&2
	[ ! -e "./$name" ] || exit
done
{ name=${PWD##*/} && cd -P .. && rmdir "./$name" && rmdir "../${PWD##*/}"; } 2>/dev/null
exit 0
`, gat.RemoveScript)
)

func (f remoteFiles) subdirs(ctx context.Context, dir host.Dir, prefix string) ([]string, error) {
	ctx, cancel := f.host.Gat.WithTimeout(ctx)
	defer cancel()
	text, err := f.host.RunIn(ctx, dir, subdirsScript, nil, prefix)
	if errors.Is(err, host.ErrGone) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

func (f remoteFiles) archive(ctx context.Context, dir host.Dir, names []string, read func(io.Reader) error) error {
	var args []string
	for _, name := range names {
		args = append(args, "./"+name+"/.")
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := f.host.Gat.Timeout()
	stalled := timing.AfterFunc(ctx, timeout, func() { cancel(fmt.Errorf("the host sent no data for %v", timeout)) })
	defer stalled.Stop()

	p, err := f.host.StartIn(ctx, dir, archiveScript, args...)
	if err != nil {
		return err
	}
	defer p.Close()
	defer context.AfterFunc(ctx, func() { p.Close() })()
	p.Stdin().Close()
	go io.Copy(io.Discard, p.Stderr()) //nolint:errcheck // it ends with the process

	archive := watchedReader{p.Stdout(), func() { stalled.Reset(timeout) }}
	if err := read(archive); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	io.CopyN(io.Discard, archive, 1<<20) //nolint:errcheck // this is only padding; the exit status shows whether the archive is complete

	status, err := p.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("tar exited with status %d on the host, possibly because some files are not readable", status)
	}
	return err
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

// A watchedReader calls a function after each read.
type watchedReader struct {
	io.Reader
	progress func()
}

func (r watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.progress()
	return n, err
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

func (f localFiles) subdirs(_ context.Context, dir host.Dir, prefix string) (names []string, err error) {
	root, err := f.enter(dir)
	if errors.Is(err, host.ErrGone) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()

	entries, err := fs.ReadDir(root.FS(), ".")
	for _, e := range entries {
		info, err := root.Stat(e.Name())
		if err == nil && info.IsDir() && strings.HasPrefix(e.Name(), prefix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (f localFiles) archive(ctx context.Context, dir host.Dir, names []string, read func(io.Reader) error) error {
	root, err := f.enter(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	write := func(archive *tar.Writer) (err error) {
		for _, name := range names {
			err = cmp.Or(err, addTree(archive, root, name, name, disk.UmaskChange{}))
		}
		return err
	}
	return pipeArchive(ctx, write, read)
}

// pipeArchive calls read with the archive that write produces meanwhile.
func pipeArchive(ctx context.Context, write func(*tar.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })()

	written := make(chan error, 1)
	go func() {
		entries := tar.NewWriter(w)
		err := cmp.Or(write(entries), entries.Close())
		w.CloseWithError(err)
		written <- err
	}()

	err := read(r)
	r.Close()
	return cmp.Or(err, <-written)
}

// addTree adds the directory dir of parent to an archive, under the given name.
func addTree(archive *tar.Writer, parent *os.Root, dir, name string, modes disk.UmaskChange) error {
	root, err := parent.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	return fs.WalkDir(disk.FS{Dir: root}, ".", func(file string, e fs.DirEntry, err error) error {
		if err != nil || e.Type() == fs.ModeSocket { // tar has no entry for a socket
			return err
		}
		return addEntry(archive, root, file, path.Join(name, file), modes)
	})
}

// addEntry adds one file of root to an archive, under the given name.
func addEntry(archive *tar.Writer, root *os.Root, file, name string, modes disk.UmaskChange) error {
	info, err := root.Lstat(file)
	if err != nil {
		return err
	}
	target, _ := root.Readlink(file) // empty unless the file is a link
	header, err := tar.FileInfoHeader(info, filepath.ToSlash(target))
	if err != nil {
		return err
	}
	header.Name = name
	header.Mode = header.Mode&^0o777 | int64(modes.Apply(info.Mode()))
	if err := archive.WriteHeader(header); err != nil || !info.Mode().IsRegular() {
		return err
	}

	f, err := disk.FS{Dir: root}.OpenRegular(file)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(archive, f)
	return err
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
