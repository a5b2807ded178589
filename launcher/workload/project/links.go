package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/envdir"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A link is a symbolic link that is sent.
type link struct {
	path string // the local path
	at   string // the path below Root; empty for a link outside it
	// partial is set for a link that is sent only because a path in the command passes through it. Only
	// the named files in its target are sent.
	partial bool
}

// route returns the file that has to be sent for an absolute path in the command. It also marks for
// sending the project's symbolic links that the path passes through. Direct reports whether the path, as
// typed, also leads to the file at a worker.
//
// Links outside the project are not resolved, so that the path keeps the names that the user typed.
func (p *Project) route(typed string) (file string, direct bool) {
	file, direct = typed, in(p.Root, typed)
	if real, _ := located(typed); !direct && in(p.Root, real) {
		file = real
	}
	for in(p.Root, file) {
		at := p.firstLink(file)
		if at == "" {
			break
		}
		from := filepath.Join(p.Root, filepath.FromSlash(at))
		target, err := filepath.EvalSymlinks(from)
		if err != nil {
			break
		}
		if !p.mayFollow(target) {
			p.name(at) // workers get only the link
			break
		}
		file = filepath.Join(target, slashed(from, file))
		// Do not send the link zorilla-last, which will point to the results of the new run.
		if filepath.Base(from) == lastResults {
			direct = false
			continue
		}
		p.via[at] = true
		p.name(at)
		switch {
		case in(p.Root, target):
			p.requireDir(slashed(p.Root, target))
		case !isSystem(target) && target != filepath.Dir(target):
			p.place(target, passed)
		}
	}
	return file, direct
}

// mayFollow reports whether a link may cause its target to be sent. In an untrusted project, a link leads to a
// granted file only because that file is an input.
func (p *Project) mayFollow(target string) bool {
	return Boundary{Dir: p.untrusted.Dir}.Allows(target)
}

// firstLink returns the first link among the directories of a file below Root, or "".
func (p *Project) firstLink(file string) string {
	elems := strings.Split(slashed(p.Root, file), "/")
	at := ""
	for i, elem := range elems {
		if i == len(elems)-1 && elem != lastResults {
			break
		}
		at = join(at, elem)
		info, err := os.Lstat(filepath.Join(p.Root, filepath.FromSlash(at)))
		if err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return at
		}
	}
	return ""
}

// onlyPassed reports whether a path in the command passes through the link, but no argument names the link
// itself.
func (p *Project) onlyPassed(at string) bool { return p.via[at] && !p.common[at] }

// followLinks marks for sending the targets of the symbolic links that the last scan found. It reports
// whether another scan is needed. Tried holds the targets whose size earlier calls have measured.
func (p *Project) followLinks(tried map[string]bool) (again bool) {
	for _, l := range p.links {
		target, err := filepath.EvalSymlinks(l.path)
		if err != nil {
			again = p.requireDanglingDir(l) || again
			continue
		}
		at := p.at(target)
		// If the target is a directory that contains named files, only those files may have been sent so
		// far.
		isSent := p.sent(target) && !p.sparse[at]
		if isSent || p.perTask[at] != "" && !l.partial {
			if len(p.perTask) > 0 && !p.common[at] && !l.partial {
				p.common[at], again = true, true // the target may contain per-task files
			}
			continue
		}
		if !l.partial && p.follow(l, target, tried) {
			again = true
			continue
		}
		// Record the link as omitted, because its target directory lacks most of its files on a worker.
		// Package staging would not report it, because the link is not dangling.
		if l.at != "" && (p.requiredDirs[at] || p.placeOf[target] != 0 || p.containsCreated(target)) {
			p.omitted = append(p.omitted, omittedEntry{at: l.at, likely: !l.partial})
		}
	}
	return again
}

// containsCreated reports whether the command names a new file in a directory outside Root.
func (p *Project) containsCreated(dir string) bool {
	return slices.ContainsFunc(p.places, func(o place) bool { return o.kind == created && filepath.Dir(o.src) == dir })
}

// follow marks the target of a symbolic link for sending, unless the target is private, too large or a
// system file. It reports whether it marked the target.
func (p *Project) follow(l link, target string, tried map[string]bool) bool {
	info, err := os.Stat(target)
	inside := in(p.Root, target)
	if err != nil || !p.mayFollow(target) || in(target, p.Root) || !inside && (isSystem(target) || isShared(target)) {
		return false
	}
	// Naming a link counts as naming its target file, so the size limit does not apply.
	if l.at != "" && p.named[l.at] && info.Mode().IsRegular() && !p.common[p.at(target)] {
		p.send(target)
		return true
	}
	if tried[target] {
		return false
	}
	tried[target] = true
	total := p.followed
	if p.isRestricted(target) || !measure(target, &total) {
		return false
	}
	p.followed = total
	p.common[p.at(target)] = true
	if inside {
		p.force(slashed(p.Root, target))
	} else {
		p.place(target, linked)
	}
	return true
}

// requireDanglingDir sends the directory of a link's missing target, which a program creates by writing
// to the link. It reports whether that directory is new.
func (p *Project) requireDanglingDir(l link) bool {
	target, err := os.Readlink(l.path)
	if err != nil {
		return false
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(relativeTo(filepath.Dir(l.path), target)))
	if err != nil || !in(p.Root, dir) || p.sent(dir) || p.requiredDirs[slashed(p.Root, dir)] || p.isRestricted(dir) {
		return false
	}
	p.requireDir(slashed(p.Root, dir))
	return true
}

// isRestricted reports whether a file is sent only when the command names it. That applies to private files,
// virtual environments, zorilla's own state, hidden entries of the home directory, and everything inside
// them.
func (p *Project) isRestricted(file string) bool {
	if slices.ContainsFunc(p.ownDirs, func(dir string) bool { return in(Real(dir), file) || in(file, Real(dir)) }) {
		return true
	}
	homeDir := Real(home())
	for ; !in(file, p.Root) && file != filepath.Dir(file); file = filepath.Dir(file) {
		if filepath.Dir(file) == homeDir && strings.HasPrefix(filepath.Base(file), ".") || !isSendable(file) {
			return true
		}
	}
	return false
}

// linksToRestricted reports whether a file is a link to a file for which [Project.isRestricted] is true. Matching a
// wildcard is not enough to send such a link.
func (p *Project) linksToRestricted(file string) bool {
	_, err := os.Readlink(file)
	return err == nil && p.isRestricted(Real(file))
}

// isSendable reports whether an entry of a linked directory is sent: it is readable, it is not
// private, and it is neither an environment nor a special file.
func isSendable(file string) bool {
	info, err := os.Lstat(file)
	switch {
	case err != nil, isPrivate(filepath.Dir(file), fs.FileInfoToDirEntry(info)):
		return false
	case info.IsDir():
		return canRead(file) && !envdir.Is(filepath.ToSlash(file), envdir.Entries(file))
	case info.Mode().IsRegular():
		return info.Mode().Perm()&0o444 == 0o444 || canRead(file)
	}
	return info.Mode()&fs.ModeSymlink != 0
}

func canRead(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	f.Close()
	return true
}

// measure adds the size of a file or directory to total. It stops and returns false when total
// exceeds maxFiles or maxBytes.
func measure(file string, total *amount) bool {
	err := filepath.WalkDir(Real(file), func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // unreadable files are not sent
		}
		info, err := d.Info()
		if err == nil {
			total.add(info.Size())
		}
		if total.files > maxFiles || total.bytes > maxBytes {
			return errTooManyFiles
		}
		return nil
	})
	return !errors.Is(err, errTooManyFiles)
}

// ThroughLinks extends a pattern of output files that begins with a link, so that it also matches the
// files under the link's target. This is needed because results are collected without following links.
// Call it after [Project.Scan].
func (p *Project) ThroughLinks(pattern string) string {
	for _, l := range p.links {
		if l.at == "" {
			continue
		}
		for _, name := range []string{l.at, strings.TrimPrefix(l.at, p.Dir+"/")} {
			extended, ok := glob.ThroughLink(pattern, name, p.at(Real(l.path)))
			if ok && Real(l.path) != p.Root {
				return extended
			}
		}
	}
	return pattern
}
