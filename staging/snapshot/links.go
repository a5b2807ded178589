package snapshot

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A snapshot has only paths that match its globs, because the globs limit what one site can put into the directory of
// a worker at another. A link to a file that they do not match is therefore captured as a copy of that file.

// clockSlack allows for a file system whose times are coarse, or come from another machine's clock.
const clockSlack = 2 * time.Second

// unmatchedTarget returns the path and the state of what a link leads to, if the program has written that and a snapshot
// would lack it or a link on the way. Otherwise the state is nil.
func (sc *scanner) unmatchedTarget(root *os.Root, link string) (string, fs.FileInfo) {
	end, passed, ok := tree.Follow(link, func(name string) string {
		target, err := root.Readlink(name)
		if err != nil {
			return ""
		}
		return sc.linkTarget(name, target)
	})
	if !ok || sc.began.IsZero() || allMatch(append(passed, end), sc.matches) {
		return "", nil
	}

	// Inputs keep the times that they have on the user's machine.
	info, err := root.Lstat(end)
	if err != nil || info.ModTime().Before(sc.began.Add(-clockSlack)) {
		return "", nil
	}
	return end, info
}

func allMatch(names []string, matches func(string) bool) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !matches(name) })
}

// content returns the path and the state of the entry whose content is captured under the given name.
func (sc *scanner) content(root *os.Root, name string, info fs.FileInfo) (string, fs.FileInfo) {
	if info.Mode()&fs.ModeSymlink == 0 {
		return name, info
	}
	if end, target := sc.unmatchedTarget(root, name); target != nil && target.Mode().IsRegular() {
		return end, target
	}
	return name, info
}

// MissingDir returns a link of a checkpoint that leads to a directory which the program has written, but which the globs
// do not match. It returns empty strings if there is none. A copy would not do, because a program cannot replace a
// directory as it replaces a link.
func (c *Checkpoints) MissingDir(v *Version) (link, dir string) {
	root, err := disk.OpenRoot(c.Dir)
	if err != nil {
		return "", ""
	}
	defer root.Close()

	for _, f := range v.Files {
		if f.Link == "" {
			continue
		}
		end, info := c.unmatchedTarget(root, f.Path)
		hasFilesOfDir := func(other File) bool { return isBelow(other.Path, end) }
		if info != nil && info.IsDir() && !slices.ContainsFunc(v.Files, hasFilesOfDir) {
			return f.Path, end
		}
	}
	return "", ""
}

func isBelow(name, dir string) bool { return strings.HasPrefix(name, dir+"/") }

// Extract returns the files of a checkpoint, given all the files that a stopped program has written.
func Extract(written []File, matches func(name string) bool) (checkpoint []File) {
	byPath := make(map[string]File, len(written))
	for _, f := range written {
		byPath[f.Path] = f
	}
	target := func(name string) string { return byPath[name].Link }

	for _, f := range written {
		if !matches(f.Path) {
			continue
		}
		if f.Mode&wire.ModeLink != 0 {
			end, passed, ok := tree.Follow(f.Path, target)
			file, exists := byPath[end]
			leadsToFile := ok && exists && file.IsRegular()
			if leadsToFile && !allMatch(append(passed, end), matches) {
				file.Path = f.Path
				f = file
			}
		}
		checkpoint = append(checkpoint, f)
	}
	return checkpoint
}
