package staging

import (
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// inodeNumbers numbers the files of a set that have several names. The zero value is ready.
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

// target returns where a link leads in the set, relative, or else the absolute
// place here that it leads to.
func (b *builder) target(n uint32, at, target string) (to string, inside bool) {
	if slashed := filepath.ToSlash(target); !filepath.IsAbs(target) && staysInside(at, slashed) && b.isSent(path.Join(parent(at), slashed)) {
		return slashed, true
	}
	abs := target
	if !filepath.IsAbs(target) {
		abs = filepath.Join(filepath.Dir(b.local(n, at)), target)
		if real, err := filepath.EvalSymlinks(b.local(n, at)); err == nil {
			abs = real
		}
	}
	for i := range b.inputs {
		t := &b.inputs[i]
		if rel, ok := below(t.src, abs); t.info.IsDir() && ok {
			return relative(at, path.Join(t.dst, filepath.ToSlash(rel))), true
		}
	}
	return filepath.ToSlash(abs), false
}

// isSent reports whether a place of the set is that of an input, or in it.
func (b *builder) isSent(at string) bool {
	for i := range b.inputs {
		if dst := b.inputs[i].dst; dst == "" || dst == at || isBelow(at, dst) || isBelow(dst, at) {
			return true
		}
	}
	return false
}

// relative returns the target of a link that leads from one entry to another.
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

// target returns where a link leads: relative to it when that is in the sandbox.
func (c *collector) target(name, target string) (to string, inside bool) {
	if slashed := filepath.ToSlash(target); staysInside(name, slashed) && !filepath.IsAbs(target) {
		return slashed, true
	}
	if filepath.IsAbs(target) {
		for _, dir := range c.names {
			if rel, ok := below(dir, target); ok {
				return relative(name, filepath.ToSlash(rel)), true
			}
		}
	}
	return filepath.ToSlash(target), false
}

// below returns a path relative to a directory that it is in.
func below(dir, name string) (string, bool) {
	rel, err := filepath.Rel(dir, name)
	if err != nil || !filepath.IsLocal(rel) {
		return "", false
	}
	if rel == "." {
		rel = ""
	}
	return rel, true
}

// staysInside reports whether a link leads nowhere but into the set, also when
// it leads through other links for which the same is true: its target is
// relative, and every ".." comes before its other elements. So it goes up from a
// real directory, and then down.
func staysInside(name, target string) bool {
	depth := strings.Count(name, "/")
	down := false
	if target == "" || target[0] == '/' || strings.ContainsAny(target, "\\\x00") {
		return false
	}
	for elem := range strings.SplitSeq(target, "/") {
		switch elem {
		case "", ".":
		case "..":
			if depth--; down || depth < 0 {
				return false
			}
		default:
			down = true
		}
	}
	return true
}
