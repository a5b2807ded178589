package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// An inspector answers questions about the files on this machine: which ones exist, which ones belong together, and
// which ones must not be sent unless the command names them. It selects nothing.
type inspector struct {
	loc       *Location
	ownDirs   []string // see [Options.Own]
	untrusted Boundary
	secrets   Secrets
	listings  map[string][]string  // cache of [inspector.listing]
	harmless  map[string]time.Time // the files in which [inspector.holdsSecret] has found none, with their times
}

func newInspector(loc *Location, o Options) *inspector {
	secrets := o.Secrets
	if secrets.Start == "" {
		secrets = NewSecrets(loc.start, o.Own, o.Inputs)
	}
	return &inspector{
		loc:       loc,
		ownDirs:   o.Own,
		untrusted: o.Untrusted,
		secrets:   secrets,
		listings:  make(map[string][]string),
		harmless:  make(map[string]time.Time),
	}
}

// holdsSecret reports whether a file of a job that is not local is a secret. A project is scanned several times, so the
// file is read again only if it has changed.
func (i *inspector) holdsSecret(file string, info fs.FileInfo) bool {
	if i.secrets.Local || !info.Mode().IsRegular() {
		return false
	}
	if modified, ok := i.harmless[file]; ok && modified.Equal(info.ModTime()) {
		return false
	}
	if secret.IsLocal(file, info.Size()) {
		return true
	}
	i.harmless[file] = info.ModTime()
	return false
}

// listing returns the sorted names in a directory, as they were at the first call.
func (i *inspector) listing(dir string) []string {
	names, ok := i.listings[dir]
	if !ok {
		entries, _ := os.ReadDir(dir) // a directory that cannot be listed counts as empty
		for _, d := range entries {
			names = append(names, d.Name())
		}
		i.listings[dir] = names
	}
	return names
}

func (i *inspector) hasEntry(dir, name string) bool {
	_, found := slices.BinarySearch(i.listing(dir), name)
	return found
}

// mayFollow reports whether a link may cause its target to be sent. In an untrusted project, a link leads to a
// granted file only because that file is an input.
func (i *inspector) mayFollow(target string) bool {
	return Boundary{Dir: i.untrusted.Dir}.Allows(target)
}

// isRestricted reports whether a link is not enough to send a file, because that is a secret or is unusable.
func (i *inspector) isRestricted(file string) bool {
	return i.secrets.find(file) != "" || i.isUnusable(file)
}

// isUnusable reports whether a copy of a file is probably of no use to a worker. That applies to virtual environments,
// special and unreadable files, everything inside them, and the paths that overlap with [Options.Own].
func (i *inspector) isUnusable(file string) bool {
	if slices.ContainsFunc(i.ownDirs, func(dir string) bool { return in(Real(dir), file) || in(file, Real(dir)) }) {
		return true
	}

	for ; !in(file, i.loc.Root) && file != filepath.Dir(file); file = filepath.Dir(file) {
		info, err := os.Lstat(file)
		if err != nil || !isPlain(file, info) {
			return true
		}
	}
	return false
}

// linksToUnusable reports whether a file is a link to a file for which [inspector.isUnusable] is true. Matching a
// wildcard is not enough to send such a link.
func (i *inspector) linksToUnusable(file string) bool {
	_, err := os.Readlink(file)
	return err == nil && i.isUnusable(Real(file))
}

// isSendable reports whether an entry of a linked directory is sent.
func isSendable(file string) bool {
	info, err := os.Lstat(file)
	return err == nil && !isPrivate(filepath.Dir(file), fs.FileInfoToDirEntry(info)) && isPlain(file, info)
}

// isPlain reports whether a file is readable, and is neither an environment nor a special file.
func isPlain(file string, info fs.FileInfo) bool {
	switch {
	case info.IsDir():
		return canRead(file) && !envdir.Is(filepath.ToSlash(file), envdir.Entries(file))
	case info.Mode().IsRegular():
		return info.Mode().Perm()&0o444 == 0o444 || canRead(file)
	}
	return info.Mode()&fs.ModeSymlink != 0
}

// IsReadable reports whether the user can read a file, or everything in a directory.
func IsReadable(top string) bool {
	return filepath.WalkDir(Real(top), func(file string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		if info, err := d.Info(); err == nil && !isPlain(file, info) {
			return fs.ErrPermission
		}
		return nil
	}) == nil
}

func canRead(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	f.Close()
	return true
}

// linksOutOf returns the symbolic links below dir whose targets are outside dir, as paths relative to dir.
// The result files has the links to regular files that may be sent, and others has the rest.
func (i *inspector) linksOutOf(dir string) (files, others []string) {
	info, err := os.Stat(dir)
	if err != nil || !info.IsDir() {
		return nil, nil
	}

	dir = Real(dir)
	filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // the task reports unreadable files
		if err != nil || d.Type()&fs.ModeSymlink == 0 {
			return nil
		}

		target := Real(file)
		info, err := os.Stat(target)
		switch {
		case err != nil || in(dir, target): // the link is broken, or works in a copy of dir
		case info.Mode().IsRegular() && i.maySend(target):
			files = append(files, slashed(dir, file))
		default:
			others = append(others, slashed(dir, file))
		}
		return nil
	})
	return files, others
}

// maySend reports whether the target of a link that leads out of a directory may be sent.
func (i *inspector) maySend(target string) bool {
	return !isSystem(target) && !i.isRestricted(target) && i.untrusted.Allows(target)
}

// matches returns the files that match a relative pattern, except system files. A private file matches
// only if the pattern is its exact name.
func (i *inspector) matches(pattern string) (files []string) {
	dir := i.loc.start
	for pattern = path.Clean(pattern); pattern == ".." || strings.HasPrefix(pattern, "../"); pattern = path.Clean("." + pattern[2:]) {
		dir = filepath.Dir(dir)
	}

	found, _ := fs.Glob(os.DirFS(dir), pattern) // a malformed pattern matches nothing
	for _, name := range found {
		if name != pattern && hasPrivate(dir, name) {
			continue
		}
		if file := filepath.Join(dir, name); in(i.loc.Root, file) || !isSystem(file) {
			files = append(files, file)
		}
	}
	return files
}

// hasPrivate reports whether any element of the path at, below dir, is hidden, is private, or holds the
// results of a run.
func hasPrivate(dir, at string) bool {
	for name := range strings.SplitSeq(at, "/") {
		file := filepath.Join(dir, name)
		info, err := os.Lstat(file)
		if err != nil || name[0] == '.' || IsWithheld(dir, fs.FileInfoToDirEntry(info)) {
			return true
		}
		dir = file
	}
	return false
}
