package staging

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// inodeNumbers assigns a number to each file of a file set that has several hard links. The zero value is ready
// for use.
type inodeNumbers map[disk.FileID]uint32

// number returns the value of [wire.File.Inode] for a regular file.
func (n *inodeNumbers) number(info fs.FileInfo) uint32 {
	id, names := disk.HardLinks(info)
	if names < 2 {
		return 0
	}
	if *n == nil {
		*n = make(inodeNumbers)
	}
	if (*n)[id] == 0 {
		(*n)[id] = uint32(len(*n) + 1)
	}
	return (*n)[id]
}

// target returns the relative target that a link has in the file set. If the link points to a file that is not
// in the set, target returns the local absolute path of that file, and false.
func (b *builder) target(n uint32, at, target string) (to string, inside bool) {
	local := b.local(n, at)
	real, err := filepath.EvalSymlinks(local)
	if slashed := filepath.ToSlash(target); !filepath.IsAbs(target) && tree.IsInnerLink(at, slashed) {
		place := path.Join(parent(at), slashed)
		if (err != nil && b.isSent(place)) || b.hasDestination(n, place) {
			return slashed, true
		}
	}

	abs := target
	if !filepath.IsAbs(target) {
		abs = cmp.Or(real, filepath.Join(filepath.Dir(local), target))
	}
	for _, file := range []string{filepath.Clean(abs), real} {
		if place, ok := b.destinationOf(file); ok {
			return relative(at, place), true
		}
	}
	return filepath.ToSlash(abs), false
}

// hasDestination reports whether some input sends a file or directory to the destination path in the
// argument at. An input whose destination is the top directory covers every path, so it counts only if its
// index is n.
func (b *builder) hasDestination(n uint32, at string) bool {
	for i := range b.inputs {
		t := &b.inputs[i]
		covers := t.dst == at || (t.dst != "" && isBelow(at, t.dst))
		isOwnTop := t.dst == "" && i == int(n)
		if !covers && !isOwnTop {
			continue
		}

		// An input may be a partial copy of the directory that the link leads to, such as that of .git.
		rel := strings.TrimPrefix(at[len(t.dst):], "/")
		_, err := os.Lstat(filepath.Join(t.src, filepath.FromSlash(rel)))
		if (isOwnTop || err == nil) && b.sends(t, rel) {
			return true
		}
	}
	return false
}

// destinationOf returns the path that a local file gets in a worker's directory, and whether the file is
// sent at all.
func (b *builder) destinationOf(file string) (at string, ok bool) {
	if b.bySource == nil {
		b.bySource = make(map[string][]*resolvedInput)
		for i := range b.inputs {
			t := &b.inputs[i]
			if src, err := RealPath(t.name); err == nil && t.linkTo == "" {
				b.bySource[src] = append(b.bySource[src], t)
			}
		}
	}
	for dir := file; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		for _, t := range b.bySource[dir] {
			rel, _ := below(dir, file)
			rel = filepath.ToSlash(rel)
			if b.sends(t, rel) {
				return path.Join(t.dst, rel), true
			}
		}
	}
	return "", false
}

// sends reports whether the path rel, relative to the input directory t, is sent to workers instead of
// being excluded.
func (b *builder) sends(t *resolvedInput, rel string) bool {
	for ; rel != "" && rel != "."; rel = parent(rel) {
		if t.part != nil && t.part(rel) != Whole {
			return false
		}
		if b.exclude != nil && b.exclude(filepath.Join(t.src, filepath.FromSlash(rel))) {
			return false
		}
	}
	return true
}

// isSent reports whether a path in the file set is at, below or above the destination of an input.
func (b *builder) isSent(at string) bool {
	for i := range b.inputs {
		if dst := b.inputs[i].dst; dst == "" || dst == at || isBelow(at, dst) || isBelow(dst, at) {
			return true
		}
	}
	return false
}

// relative returns the relative target for a symbolic link at the path from that points to the path to.
func relative(from, to string) string {
	for dir := parent(from); ; dir = parent(dir) {
		if dir == "" || to == dir || isBelow(to, dir) {
			up := strings.Count(from, "/")
			if dir != "" {
				up -= strings.Count(dir, "/") + 1
			}
			rest := strings.TrimPrefix(to[len(dir):], "/")
			if target := strings.Repeat("../", up) + rest; target != "" {
				return target
			}
			return "."
		}
	}
}

// below returns name relative to dir, and reports whether name is inside dir.
func below(dir, name string) (string, bool) {
	rel, ok := disk.RelInside(dir, name)
	if !ok {
		return "", false
	}
	if rel == "." {
		rel = ""
	}
	return rel, true
}
