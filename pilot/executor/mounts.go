package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// exposeBinds makes the paths of --bind, and the mounts of a job script, visible to an isolated worker.
func exposeBinds(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	var sources []string
	for _, b := range l.plan.Mounts.Binds {
		source := l.x.expandHome(b.Source)
		target := l.x.expandHome(b.Target)
		if b.InProject() {
			if err := prepareSource(w.dir.Root(), b.Source); err != nil {
				return nil, unfit(err)
			}

			// A link that the job creates later cannot redirect the mount, because mountns refuses it.
			bind := mountns.Bind{Path: target, Real: filepath.Join(realPath(w.dir.Path()), b.Source), ReadOnly: b.ReadOnly}
			l.mount(bind)
			w.binds = append(w.binds, bind)
			continue
		}

		real, err := filepath.EvalSymlinks(source)
		switch {
		case err != nil:
			return nil, unfit(hint.Errorf(fmt.Errorf("--bind %s: %w", b.Source, err), "to send a file from your machine, use --input"))
		case l.entry.Hides(real):
			return nil, unfit(fmt.Errorf("--bind %s: the path holds keys or other jobs' files", b.Source))
		case source == target && real != target:
			l.mount(mountns.Bind{Path: real, Real: real, ReadOnly: b.ReadOnly})
		}
		bind := mountns.Bind{Path: target, Real: real, ReadOnly: b.ReadOnly}
		l.mount(bind)
		w.binds = append(w.binds, bind)
		sources = append(sources, source)
	}

	for _, source := range sources {
		hasLink := func(b mountns.Bind) bool { return !b.ReadOnly && disk.HasLinkIn(source, b.Real) }
		if l.plan.IsSandboxed() && slices.ContainsFunc(w.binds, hasLink) {
			err := fmt.Errorf("--bind %s: the path has a symbolic link in a writable --bind, so a job may have created it", source)
			return nil, unfit(hint.Errorf(err, "if you trust the link, name its target with --bind"))
		}
	}
	if l.plan.Root.IsOwn() {
		pinParents(*w, l)
		return nil, nil
	}

	for _, b := range w.binds { // Landlock cannot withdraw a right that a parent directory grants
		grantsWrite := func(other mountns.Bind) bool { return !other.ReadOnly && isBelow(b.Real, other.Real) }
		if b.ReadOnly && slices.ContainsFunc(l.entry.Mounts, grantsWrite) {
			err := fmt.Errorf("this host forbids user namespaces, so %s cannot be read-only inside a writable --bind", b.Path)
			return nil, unfit(hint.Errorf(err, "name only the writable subdirectories with --bind"))
		}
	}
	return nil, nil
}

// pinParents mounts the directories between a writable bind and the read-only or hidden paths in it. Each task mounts
// those by their paths, so an earlier task must not rename a parent. A mount point cannot be renamed.
func pinParents(w workerSettings, l *launch) {
	if !l.plan.IsSandboxed() {
		return
	}
	protected := slices.Clone(l.entry.Hidden)
	for _, b := range w.binds {
		if b.ReadOnly {
			protected = append(protected, b.Real)
		}
	}

	for _, outer := range l.entry.Mounts {
		if outer.ReadOnly || l.x.isJobFile(outer.Real) {
			continue
		}
		for _, file := range protected {
			for dir := filepath.Dir(file); strings.HasPrefix(dir, outer.Real+"/"); dir = filepath.Dir(dir) {
				pin := mountns.Bind{Path: outer.Path + strings.TrimPrefix(dir, outer.Real), Real: dir}
				isMounted := slices.ContainsFunc(l.entry.Mounts, func(b mountns.Bind) bool {
					coversReadOnly := b.ReadOnly && isBelow(dir, b.Real) && isBelow(b.Real, outer.Real)
					return b.Path == pin.Path || coversReadOnly
				})
				if exists(dir) && !isMounted && !l.entry.Hides(dir) {
					l.mount(pin)
				}
			}
		}
	}
}

// prepareSource creates the directory for a bind from a worker's directory, unless a file of that name exists. It
// refuses a path with a symbolic link.
func prepareSource(dir *os.Root, source string) error {
	name := "."
	for element := range strings.SplitSeq(source, "/") {
		name = filepath.Join(name, element)
		info, err := dir.Lstat(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			err = dir.MkdirAll(name, 0o777) // another worker on the same lower layer may create it too
		case err == nil && info.Mode()&fs.ModeSymlink != 0:
			err = hint.Errorf(fmt.Errorf("%s is a symbolic link or a read-only input", name), "bind a directory or file of the project")
		}
		if err != nil {
			return fmt.Errorf("--bind %s: %w", source, err)
		}
	}
	return nil
}

// restoreBinds creates the directories of --bind again, after the reset that followed the previous task.
func restoreBinds(_ context.Context, w workerSettings, l *taskLaunch) (func(), error) {
	for _, b := range l.plan.Mounts.Binds {
		if !b.InProject() {
			continue
		}
		if err := prepareSource(w.dir.Root(), b.Source); err != nil {
			return nil, stagingFailure(err)
		}
	}
	return nil, nil
}

// moveBinds makes the binds from the worker's directory show the same paths of another worker's directory.
func moveBinds(w workerSettings, l *launch, dir string) {
	own := realPath(w.dir.Path())
	l.entry.Mounts = slices.Clone(l.entry.Mounts)
	for i, b := range l.entry.Mounts {
		if isBelow(b.Real, own) && slices.Contains(w.binds, b) {
			l.entry.Mounts[i].Real = dir + strings.TrimPrefix(b.Real, own)
		}
	}
}

// describeAccount gives a worker with its own root directory the files that name the user and the host, where the
// system's or the image's files lack those names. Programs such as ssh and Java fail without them.
func describeAccount(_ context.Context, _ workerSettings, l *launch) (func(), error) {
	if !l.plan.Root.IsOwn() || l.plan.Root.HasKernel() {
		return nil, nil
	}

	dir := l.x.Dir.Own("etc-" + l.spec.ID)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}

	user := cmp.Or(valueOf(l.spec.Env, "USER"), l.x.Environment.getenv("USER"))
	if user == "" || strings.ContainsAny(user, ":\n") {
		user = "user"
	}
	uid := os.Getuid()
	gid := os.Getgid()
	// Each line comes first in its file, so that it wins over a line of the image with the same number.
	err := errors.Join(
		prependLine(l, dir, "passwd", fmt.Sprintf(":x:%d:", uid), fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", user, uid, gid, valueOf(l.spec.Env, "HOME"))),
		prependLine(l, dir, "group", fmt.Sprintf(":x:%d:", gid), fmt.Sprintf("%s:x:%d:\n", user, gid)))
	if host, _ := os.Hostname(); !l.entry.Sockets.Internet && err == nil {
		err = prependLine(l, dir, "hosts", host, "127.0.0.1 localhost "+host+"\n")
	}
	return func() { _ = disk.Remove(dir) }, err // after an error, the directory is removed with the session's
}

// prependLine mounts a copy of a file of the worker's /etc that begins with a further line. It does nothing if the
// file is the host's and contains the text known. The copy is stored in dir.
func prependLine(l *launch, dir, name, known, line string) error {
	var text string
	if image := l.system.image; image != nil {
		text = image.readText("/etc/" + name)
	} else {
		data, _ := disk.ReadSmallFile("/", "etc/"+name) // an unreadable file counts as empty
		text = string(data)
		if text == "" || (strings.Contains(text, known) && name != "hosts") {
			return nil
		}
	}

	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(line+text), 0o644); err != nil {
		return err
	}
	l.mount(mountns.Bind{Path: "/etc/" + name, Real: realPath(file), ReadOnly: true})
	return nil
}
