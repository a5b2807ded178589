package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// A link is a symbolic link that is sent.
type link struct {
	path string // the local path
	at   string // the path below Root; empty for a link outside it
	// partial is set for a link that is sent only because a path in the command passes through it. Only
	// the named files in its target are sent.
	partial bool
}

// followLinks marks for sending the targets of the symbolic links that a walk has found. It reports
// whether another scan is needed. Tried holds the targets whose size earlier calls have measured.
func (s *scanner) followLinks(found *Contents, tried map[string]bool) (again bool) {
	for _, l := range found.links {
		target, err := filepath.EvalSymlinks(l.path)
		if err != nil {
			again = s.requireDanglingDir(found, l) || again
			continue
		}

		at := s.files.at(target)
		// If the target is a directory that contains named files, only those files may have been sent so
		// far.
		isSent := found.sent(target) && !found.sparse[at]
		isPerTask := s.files.perTask[at] != "" && !l.partial
		if isSent || isPerTask {
			if len(s.files.perTask) > 0 && !s.files.common[at] && !l.partial {
				s.files.common[at] = true // the target may contain per-task files
				again = true
			}
			continue
		}

		if !l.partial && s.follow(l, target, tried) {
			again = true
			continue
		}

		// Record the link as omitted, because its target directory lacks most of its files on a worker.
		// Package staging would not report it, because the link is not dangling.
		isPartlySent := s.files.requiredDirs[at] || s.files.placeOf[target] != 0 || s.files.containsCreated(target)
		if l.at != "" && isPartlySent {
			found.omitted = append(found.omitted, omittedEntry{at: l.at, likely: !l.partial})
		}
	}
	return again
}

// follow marks the target of a symbolic link for sending, unless the target is private, too large or a
// system file. It reports whether it marked the target.
func (s *scanner) follow(l link, target string, tried map[string]bool) bool {
	info, err := os.Stat(target)
	inside := in(s.loc.Root, target)
	if err != nil || !s.local.mayFollow(target) {
		return false
	}
	if in(target, s.loc.Root) || (!inside && isShared(target)) {
		return false
	}

	// The walk never enters .git, so the content of git-annex is sent like a file from outside the project.
	if inside && info.Mode().IsRegular() && strings.Contains(filepath.ToSlash(target), annexDir) {
		return s.followAnnexed(l, target, tried)
	}

	// Naming a link counts as naming its target file, so the size limit does not apply.
	isNamedFile := l.at != "" && s.files.named[l.at] && info.Mode().IsRegular()
	if isNamedFile && !s.files.common[s.files.at(target)] {
		return s.files.send(target, named)
	}

	if tried[target] {
		return false
	}
	tried[target] = true
	total := s.followed
	if s.local.isRestricted(target) || !measure(target, &total) {
		return false
	}

	s.followed = total
	s.files.common[s.files.at(target)] = true
	if inside {
		s.files.force(slashed(s.loc.Root, target))
	} else {
		s.files.place(target, linked)
	}
	return true
}

// annexDir is the part of a path that identifies the content of a file of git-annex or DataLad.
const annexDir = "/.git/annex/objects/"

// followAnnexed is [scanner.follow] for a target below [annexDir].
func (s *scanner) followAnnexed(l link, target string, tried map[string]bool) bool {
	if tried[target] {
		return false
	}
	tried[target] = true

	total := s.followed
	if l.at != "" && s.files.named[l.at] {
		return s.files.place(target, named)
	}
	if !measure(target, &total) {
		return false
	}
	s.followed = total
	return s.files.place(target, linked)
}

// requireDanglingDir sends the directory of a link's missing target, which a program creates by writing
// to the link. It reports whether that directory is new.
func (s *scanner) requireDanglingDir(found *Contents, l link) bool {
	target, err := os.Readlink(l.path)
	if err != nil {
		return false
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(relativeTo(filepath.Dir(l.path), target)))
	if err != nil || !in(s.loc.Root, dir) {
		return false
	}

	at := slashed(s.loc.Root, dir)
	if found.sent(dir) || s.files.requiredDirs[at] || s.local.isRestricted(dir) {
		return false
	}
	s.files.requireDir(at)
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
