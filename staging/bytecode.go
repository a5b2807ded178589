package staging

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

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

// bytecodeName matches the files of CPython 3.7 and later, which know hashes.
// Tools such as pytest store rewritten code under other names, and have their own rules for it.
var bytecodeName = lazyregexp.New(`^[^.]+\.cpython-3(?:[7-9]|\d\d)(?:\.opt-[12])?\.pyc$`)

// A bytecodeHeader begins a file of bytecode. It is little-endian.
type bytecodeHeader struct {
	Magic  uint32 // identifies the version of Python
	Flags  uint32
	Source uint64 // the source's hash, or its size and modification time
}

// The values of bytecodeHeader.Flags.
const (
	checkedByTime = 0b00
	checkedByHash = 0b11
)

// namesBytecode reports whether the user has asked for bytecode as a result. A pattern such as ** does not.
func namesBytecode(globs glob.List) bool {
	return slices.ContainsFunc(globs, func(g *glob.Glob) bool {
		return !g.Excludes && (strings.Contains(g.Pattern, cacheName) || strings.Contains(g.Pattern, ".pyc"))
	})
}

// asidePrefix begins the names that caches have at the top of a workspace while the inputs are restored.
const asidePrefix = ".bytecode-"

// setCachesAside moves the caches out of the project, if they have bytecode to keep. It returns their old paths
// by their new ones.
func (h *harvest) setCachesAside() map[string]string {
	mover := disk.Mover{From: h.space.root, To: h.space.root}
	defer mover.Close()

	aside := make(map[string]string)
	for i, cache := range h.caches {
		name := asidePrefix + strconv.Itoa(i)
		if h.pruneCache(cache) && mover.Move(cache, name) == nil {
			aside[name] = cache
		}
	}
	return aside
}

// putCachesBack undoes [harvest.setCachesAside]. A watch gets an event for each cache, so the next scan finds them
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
func (h *harvest) pruneCache(cache string) (isUseful bool) {
	dir, err := disk.OpenDir(h.space.root, cache)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, err := changes.List(dir)
	if err != nil {
		return false
	}

	for _, name := range names {
		module, _, _ := strings.Cut(name, ".")
		source := join(parent(cache), module+".py")
		isOfInput := bytecodeName.MatchString(name) && h.space.tracker.Baseline.Lookup(source) != nil
		if isOfInput && h.requireHashCheck(dir, name, source) == nil {
			isUseful = true
		} else if disk.RemoveBelow(dir, name) != nil {
			return false
		}
	}
	return isUseful
}

// requireHashCheck makes Python check a file of bytecode against the hash of its source, which is an input. If it is
// not certain which content was compiled, the file gets a hash that matches none. Python then compiles the source once
// more, and itself stores the right hash. The same happens before Python 3.11, which has another hash function.
func (h *harvest) requireHashCheck(dir *os.Root, name, source string) error {
	info, err := dir.Lstat(name)
	if err != nil {
		return err
	}
	stamp := changes.StampOf(info)
	if !stamp.Mode.IsRegular() || stamp.Links > 1 {
		return errors.New("a write could change another file")
	}

	f, err := dir.OpenFile(name, os.O_RDWR|disk.ReadFlags, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	var old bytecodeHeader
	err = binary.Read(f, binary.LittleEndian, &old)
	if err != nil || old.Flags == checkedByHash {
		return err
	}

	header := bytecodeHeader{Magic: old.Magic, Flags: checkedByHash}
	text, isCertain := h.compiledText(source, old, stamp)
	if isCertain && h.namesSource(dir, name, source) {
		header.Source = sipHash13(uint64(old.Magic), text)
	}
	return errors.Join(binary.Write(io.NewOffsetWriter(f, 0), binary.LittleEndian, header), f.Close())
}

// namesSource reports whether a file of bytecode contains the absolute path of an input, which Python records for
// tracebacks. A program may have moved the file here from another source of the same size and time.
func (h *harvest) namesSource(dir *os.Root, name, source string) bool {
	code, err := disk.ReadSmall(disk.FS{Dir: dir}, name)
	if err != nil {
		return false
	}

	relative, _ := inProject(source)
	return slices.ContainsFunc(h.space.cfg.Aliases, func(project string) bool {
		return bytes.Contains(code, []byte(filepath.Join(project, relative)))
	})
}

// compiledText returns the content of an input, if the bytecode with the given header and stamp was compiled from that.
// The input must be untouched, because a program may have edited it, imported it, and undone the edit.
func (h *harvest) compiledText(source string, header bytecodeHeader, bytecode changes.Stamp) (text []byte, isCertain bool) {
	w := h.space
	input := w.tracker.Baseline.Lookup(source)
	sizeAndTime := uint64(input.Size)<<32 | uint64(uint32(time.Unix(0, input.Modified).Unix()))
	describesInput := header.Flags == checkedByTime && header.Source == sizeAndTime
	showsEdits := disk.HasChangeTime && input.Mode.IsRegular() && input.Changed < bytecode.Changed // the clock may be coarse
	if !describesInput || !showsEdits || h.changedInputs[source] {
		return nil, false
	}

	inputs := w.root
	if w.cfg.Lower != nil {
		_, err := w.root.Lstat(source)
		if !errors.Is(err, fs.ErrNotExist) { // the program has opened it for writing
			return nil, false
		}
		inputs = w.tracker.Lower
	}
	text, err := disk.ReadSmall(disk.FS{Dir: inputs}, source)
	return text, err == nil
}
