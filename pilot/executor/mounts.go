package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The access that [launch.expose] grants.
const (
	readWrite = false
	readOnly  = true
)

// imageKind returns the kind of the job's image, or "" if it has none. It also returns "" at a site whose pilots
// already run in the image.
func (l *launch) imageKind() wire.ImageKind {
	if layers := l.program.Packages; len(layers) > 0 && layers[0].UsedAt(l.x.Site) {
		return layers[0].Image
	}
	return ""
}

// isolated reports whether the worker sees only those files of its host that are exposed to it.
func (l *launch) isolated() bool { return l.entry.Sandbox != "" || l.imageKind() != "" }

// expose makes a file or directory of the host visible to an isolated worker, at the same path. Every stage that
// gives a worker a path must call it. It does nothing for other workers, or for a path that does not exist.
func (l *launch) expose(path string, access bool) {
	if !l.isolated() {
		return
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return
	}
	for _, b := range bindsFor(path, real, access) {
		if !l.entry.Shows(b) {
			l.mount(b)
		}
	}
}

// bindsFor returns the binds that make a file visible at its real path, and at a path that leads through links.
func bindsFor(path, real string, access bool) []mountns.Bind {
	return []mountns.Bind{{Path: real, Real: real, ReadOnly: access}, {Path: path, Real: real, ReadOnly: access}}
}

// mount adds a bind to the worker's mounts. Other launches may share the list, so it is copied.
func (l *launch) mount(b mountns.Bind) { l.entry.Mounts = append(slices.Clip(l.entry.Mounts), b) }

// exposeBinds makes the paths of --bind, and the mounts of a job script, visible to an isolated worker.
func exposeBinds(_ context.Context, l *launch) (func(), error) {
	if !l.isolated() {
		return nil, nil
	}
	expand := func(path string) string {
		if rest, ok := strings.CutPrefix(path, "~"); ok {
			return l.x.Environment.getenv("HOME") + rest
		}
		return path
	}
	binds := l.program.Binds
	if s := l.program.Script; s != nil && len(s.Binds) > 0 {
		if l.entry.Sandbox != "" {
			err := fmt.Errorf("this host requires a sandbox, which a script cannot open with --container-mounts=%s", strings.Join(s.Binds, ","))
			return nil, unfit(hint.Errorf(err, "if you trust the script with these paths, add --bind %s", strings.Join(s.Binds, " --bind ")))
		}
		binds = slices.Concat(s.Binds, binds)
	}
	others := len(l.entry.Mounts)
	for _, text := range binds {
		b, err := wire.ParseBind(text)
		if err != nil {
			return nil, err
		}
		source, target := expand(b.Source), expand(b.Target)
		real, err := filepath.EvalSymlinks(source)
		switch {
		case err != nil:
			return nil, unfit(hint.Errorf(fmt.Errorf("--bind %s: %w", text, err), "to send a file from your machine, use --input"))
		case l.entry.Hides(real):
			return nil, unfit(fmt.Errorf("--bind %s: the path holds keys or other jobs' files", text))
		case source == target:
			for _, bind := range slices.Compact(bindsFor(source, real, b.ReadOnly)) {
				l.mount(bind)
			}
		case l.imageKind() == "" && !l.entry.HasRoot():
			return nil, unfit(hint.Errorf(fmt.Errorf("--bind %s: %w", text, errNeedsNamespaces), "use the path as it is, with --bind %s", b.Source))
		default:
			l.mount(mountns.Bind{Path: target, Real: real, ReadOnly: b.ReadOnly})
		}
	}
	if l.hasRoot() {
		return nil, nil
	}
	for _, b := range l.entry.Mounts[others:] { // Landlock cannot withdraw a right that a parent directory grants
		grantsWrite := func(other mountns.Bind) bool { return !other.ReadOnly && isBelow(b.Real, other.Real) }
		if b.ReadOnly && slices.ContainsFunc(l.entry.Mounts, grantsWrite) {
			err := fmt.Errorf("this host forbids user namespaces, so %s cannot be read-only inside a writable --bind", b.Path)
			return nil, unfit(hint.Errorf(err, "name only the writable subdirectories with --bind"))
		}
	}
	return nil, nil
}

var errNeedsNamespaces = errors.New("this host forbids user namespaces, so it cannot show a directory at another path")

// exposeLayer makes a layer of packages visible to an isolated worker.
func (l *launch) exposeLayer(layer layer) {
	if layer.dir != "" {
		l.expose(layer.dir, readOnly)
		return
	}
	if l.entry.Sandbox == "" || l.image != nil {
		return
	}
	// The layer is an environment that the host has itself.
	l.exposeSoftware(install.Environ(nil, layer.env))
	for _, link := range layer.links {
		l.exposeSystem(link.Target)
	}
}

// bind makes a directory appear at another path, in the worker's root directory if it has one, and otherwise in a
// mount namespace that the caller must have tested. Only a directory inside the workers' directories is writable
// for an isolated worker. For such a worker, b.Real must have no symbolic links.
func (l *launch) bind(b mountns.Bind) {
	if l.isolated() {
		b.ReadOnly = !isBelow(b.Real, realPath(l.x.workersDir()))
	}
	others := func(binds []mountns.Bind) []mountns.Bind {
		return slices.DeleteFunc(slices.Clone(binds), func(other mountns.Bind) bool { return other.Path == b.Path })
	}
	if l.hasRoot() {
		l.entry.Mounts = append(others(l.entry.Mounts), b)
	} else {
		l.entry.Binds = append(others(l.entry.Binds), b)
	}
}

// hasRoot reports whether the worker has a root directory of its own, in which files can have any path.
func (l *launch) hasRoot() bool { return l.entry.HasRoot() || l.imageKind() != "" }

// describeAccount gives a worker with its own root directory the files that name the user and the host, where the
// system's or the image's files lack those names. Programs such as ssh and Java fail without them.
func describeAccount(_ context.Context, l *launch) (func(), error) {
	if !l.hasRoot() || l.imageKind() == wire.ImageMachine {
		return nil, nil
	}
	dir := l.x.Dir.Own("etc-" + l.spec.ID)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	user := valueOf(l.spec.Env, "USER")
	if user == "" || strings.ContainsAny(user, ":\n") {
		user = "user"
	}
	uid, gid := os.Getuid(), os.Getgid()
	// Each line comes first in its file, so that it wins over a line of the image with the same number.
	err := errors.Join(
		l.prependLine(dir, "passwd", fmt.Sprintf(":x:%d:", uid), fmt.Sprintf("%s:x:%d:%d::%s:/bin/sh\n", user, uid, gid, valueOf(l.spec.Env, "HOME"))),
		l.prependLine(dir, "group", fmt.Sprintf(":x:%d:", gid), fmt.Sprintf("%s:x:%d:\n", user, gid)))
	if host, _ := os.Hostname(); l.hasEmptyNetwork() && err == nil {
		err = l.prependLine(dir, "hosts", host, "127.0.0.1 localhost "+host+"\n")
	}
	return func() { _ = disk.Remove(dir) }, err // after an error, the directory is removed with the session's
}

// prependLine mounts a copy of a file of the worker's /etc that begins with a further line. It does nothing if the
// file is the host's and contains the text known. The copy is stored in dir.
func (l *launch) prependLine(dir, name, known, line string) error {
	root := "/"
	if l.image != nil {
		root = l.image.dir
	}
	data, _ := disk.ReadSmallFile(root, "etc/"+name) // an unreadable file counts as empty
	text := string(data)
	if l.image == nil && (text == "" || strings.Contains(text, known) && name != "hosts") {
		return nil
	}
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(line+text), 0o644); err != nil {
		return err
	}
	l.mount(mountns.Bind{Path: "/etc/" + name, Real: realPath(file), ReadOnly: true})
	return nil
}

// maxLinks limits the symbolic links in the resolution of one path, as in Linux.
const maxLinks = 40

// resolveVisible returns an absolute path without its symbolic links, and reports whether it leads to a file that the
// sandboxed worker can read. The path must not pass through /proc or the directories of other workers and installers.
// Those can change at any time, so the path could lead elsewhere when it is used.
func (l *launch) resolveVisible(path string) (real string, visible bool) {
	if !filepath.IsAbs(path) {
		return "", false
	}
	jobDirs := []string{realPath(l.x.Dir.Path)}
	if l.x.Packages.Dir != "" {
		jobDirs = append(jobDirs, realPath(l.x.Packages.Dir))
	}
	own := slices.Clone(l.entry.Mounts)
	for _, layer := range l.layers {
		if layer.dir != "" { // a layer inside a system directory has no mount of its own
			own = append(own, mountns.Bind{Real: realPath(layer.dir)})
		}
	}
	inJobDir := func() bool { return slices.ContainsFunc(jobDirs, func(dir string) bool { return isBelow(real, dir) }) }
	contains := func(b mountns.Bind) bool { return isBelow(real, b.Real) }
	// A directory of the pilot on the way to a mount is safe, because no job can write to it.
	isOnWay := func(b mountns.Bind) bool { return contains(b) || isBelow(b.Real, real) }
	real = "/"
	names := strings.Split(path, "/")
	for links := 0; len(names) > 0; {
		parent := real
		real = filepath.Join(parent, names[0])
		names = names[1:]
		if real == "/proc" || links > maxLinks || inJobDir() && !slices.ContainsFunc(own, isOnWay) {
			return "", false
		}
		target, err := os.Readlink(real)
		if errors.Is(err, syscall.EINVAL) { // the file is not a link
			continue
		}
		if err != nil {
			return "", false
		}
		links++
		names = append(strings.Split(target, "/"), names...)
		real = parent
		if filepath.IsAbs(target) {
			real = "/"
		}
	}
	if inJobDir() {
		return real, slices.ContainsFunc(own, contains)
	}
	return real, slices.ContainsFunc(slices.Concat(l.entry.System, l.entry.Mounts), contains) && !l.entry.Hides(real)
}

// realPath returns path without symbolic links, or unchanged if it does not exist.
func realPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}

// isBelow reports whether a clean path is dir, or inside it.
func isBelow(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }
