package project

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// RootFor returns the root of the project that contains dir, for [Whole]. Dir must be absolute and contain
// no links.
func RootFor(dir string) (string, error) {
	if isShared(dir) {
		return "", hint.Errorf(fmt.Errorf("%s holds more than one project, and all of its files would be sent with each job", dir),
			"change to the directory of one project, or add --dir DIR")
	}
	if root := rootOf(dir); !isShared(root) {
		return root, nil
	}
	return dir, nil
}

// Whole returns a project that sends the whole directory root, so that the results of one job can be the
// input of the next. Files that git ignores are sent too, and there is no size limit. Private files and
// files that .zorillaignore excludes are not sent. Workers start in dir, which is inside root. See [Options] for own and
// secrets.
func Whole(root, dir string, own []string, secrets Secrets) *Project {
	workDir, _ := os.Getwd() // only for the paths in messages
	p := newProject(Options{ReadsDir: true, Own: own, Secrets: secrets}, locate(workDir, root, dir))
	p.Files.all = true
	p.Files.requireDir(p.Dir)
	return p
}

// isTemporaryResult reports whether a path is one of zorilla's temporary entries for results that are being put in
// place.
func isTemporaryResult(at string) bool { return strings.HasPrefix(path.Base(at), ".zorilla-") }

// Thin excludes a directory of the project, except for the given paths in it and the targets of their
// links.
func (s *Selection) Thin(dir string, paths []string) {
	if dir == s.loc.Root || !in(s.loc.Root, dir) {
		return
	}

	s.thin = slashed(s.loc.Root, dir)
	for ; len(paths) > 0; paths = paths[1:] {
		at := slashed(s.loc.Root, paths[0])
		if !in(dir, paths[0]) || at == s.thin || s.forced[at] {
			continue
		}

		s.force(at)
		filepath.WalkDir(paths[0], func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // Scan reports unreadable files
			if err == nil && d.Type()&fs.ModeSymlink != 0 {
				target, _ := os.Readlink(file)
				if !filepath.IsAbs(target) {
					target = filepath.Join(filepath.Dir(file), target)
				}
				paths = append(paths, target)
			}
			return nil
		})
	}
}
