package staging

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A workspace keeps the bytecode of its Python inputs for the next program, which would otherwise compile them again.
//
// By default, Python trusts bytecode if the source has the same size and the same modification time in seconds. That
// is not enough here: an earlier program may have compiled an edited source, and the next may edit one before it
// imports it. A workspace therefore keeps only bytecode that Python compares with a hash of the source (PEP 552).

// cacheName is the directory in which Python stores bytecode.
const cacheName = "__pycache__"

// bytecodeName matches the files of CPython 3.7 and later, which know hashes. Its group is the name of the module.
// Tools such as pytest store rewritten code under other names, and have their own rules for it.
var bytecodeName = lazyregexp.New(`^([^.]+)\.cpython-3(?:[7-9]|\d\d)(?:\.opt-[12])?\.pyc$`)

// A file of bytecode begins with Python's version, flags, and either the source's hash or its time and size.
const (
	bytecodeFlagsAt    = 4
	bytecodeHeaderSize = 16
	checkedHashFlags   = 0b11
)

// namesBytecode reports whether the user has asked for bytecode as a result. A pattern such as ** does not.
func namesBytecode(globs glob.List) bool {
	return slices.ContainsFunc(globs, func(g *glob.Glob) bool {
		return !g.Excludes && (strings.Contains(g.Pattern, cacheName) || strings.Contains(g.Pattern, ".pyc"))
	})
}

// asidePrefix begins the names that caches have at the top of a workspace while the inputs are restored.
const asidePrefix = ".bytecode-"

// setCachesAside moves the given caches out of the project, if they have bytecode to keep. It returns their old paths
// by their new ones.
func (w *Workspace) setCachesAside(caches []string) map[string]string {
	mover := disk.Mover{From: w.root, To: w.root}
	defer mover.Close()

	aside := make(map[string]string)
	for i, cache := range caches {
		name := asidePrefix + strconv.Itoa(i)
		if w.pruneCache(cache) && mover.Move(cache, name) == nil {
			aside[name] = cache
		}
	}
	return aside
}

// putCachesBack undoes [Workspace.setCachesAside]. A watch gets an event for each cache, so the next scan finds them
// all again, as if the next program had created them.
func (w *Workspace) putCachesBack(aside map[string]string) error {
	mover := disk.Mover{From: w.root, To: w.root}
	defer mover.Close()

	for name, cache := range aside {
		dir, _ := inProject(parent(cache) + "/")
		if err := w.CopyUp(dir); err != nil {
			return err
		}
		if mover.Move(name, cache) == nil {
			continue
		}
		if err := disk.RemoveBelow(w.root, name); err != nil { // the directory of the sources may be read-only again
			return err
		}
	}
	return nil
}

// pruneCache reduces a cache to the bytecode of inputs, all of which Python checks against the source. It returns false
// if that fails, or if no file remains.
func (w *Workspace) pruneCache(cache string) (isUseful bool) {
	dir, err := disk.OpenDir(w.root, cache)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, err := changes.List(dir)
	if err != nil {
		return false
	}

	for _, name := range names {
		match := bytecodeName.FindStringSubmatch(name)
		isOfInput := match != nil && w.tracker.Baseline.Lookup(join(parent(cache), match[1]+".py")) != nil
		if isOfInput && requireHashCheck(dir, name) == nil {
			isUseful = true
		} else if disk.RemoveBelow(dir, name) != nil {
			return false
		}
	}
	return isUseful
}

// requireHashCheck makes Python check a file of bytecode against the hash of its source. A file without such a hash gets
// one that matches no source. Python then compiles the source once more, and itself stores the right hash.
func requireHashCheck(dir *os.Root, name string) error {
	info, err := dir.Lstat(name)
	if err != nil {
		return err
	}
	if _, links := disk.HardLinks(info); !info.Mode().IsRegular() || links > 1 {
		return errors.New("a write could change another file")
	}

	f, err := dir.OpenFile(name, os.O_RDWR|disk.ReadFlags, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	header := make([]byte, bytecodeHeaderSize-bytecodeFlagsAt)
	_, err = f.ReadAt(header, bytecodeFlagsAt)
	if err != nil || binary.LittleEndian.Uint32(header) == checkedHashFlags {
		return err
	}

	clear(header)
	binary.LittleEndian.PutUint32(header, checkedHashFlags)
	_, err = f.WriteAt(header, bytecodeFlagsAt)
	return errors.Join(err, f.Close())
}
