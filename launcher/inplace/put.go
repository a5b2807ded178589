package inplace

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// replacedName is the directory in the output directory that has the files which were replaced.
const replacedName = "replaced"

// A putter is one call of [Run.Put].
type putter struct {
	*Run
	guard  *guard
	told   *summary
	mask   fs.FileMode // the permissions that the user's umask allows
	walked []string    // the directories in those of the tasks
}

// Put moves the results to their places, and tells what it did in lines for the user. Failed has
// the directories of the tasks that may run again. After an error the files that are not in place
// are where they were, and Put can be called again.
func (r *Run) Put(failed map[string]bool, tell func(Line)) error {
	out, err := os.Stat(r.Out)
	if err != nil {
		return err
	}
	p := &putter{Run: r, guard: newGuard(r), told: &summary{out: r.Out, from: filepath.Dir(r.Out), tell: tell}, mask: out.Mode().Perm()}
	if r.Watched {
		p.told.from = r.Layout.Root
	}
	list, err := p.list()
	if err == nil && len(failed) > 0 {
		err = r.remember(list, failed)
	}
	if err != nil {
		return fmt.Errorf("the results are not put in place: %w", err)
	}
	p.putAll(list)
	for _, dir := range slices.Backward(p.walked) {
		os.Remove(dir) // if it is empty now
	}
	if err := p.told.end(); err != nil || len(failed) > 0 {
		return err
	}
	return os.Remove(filepath.Join(r.state, recordName))
}

// putAll names scripts and programs before it changes them, for it may be killed.
func (p *putter) putAll(list []*result) {
	var code []string
	var files, links []*result
	for _, f := range list {
		if !f.info.IsDir() && !f.equal && !f.edited && isCode(f, p.Layout.Root) {
			code = append(code, f.path)
		}
		if isLink(f.info) {
			links = append(links, f)
		} else {
			files = append(files, f)
		}
	}
	p.told.code(code)
	if list = slices.Concat(files, links); p.Watched {
		slices.SortStableFunc(list, asWritten)
	}
	for _, f := range list {
		if err := p.put(f); err != nil {
			if p.told.fail(f.path, err); p.Watched {
				return // the last file would say that all are there
			}
		}
	}
}

// asWritten orders directories, then links, whose times are not known, then files by their times. Of
// files with one time the smallest is last, as a marker would be.
func asWritten(a, b *result) int {
	if !a.info.Mode().IsRegular() || !b.info.Mode().IsRegular() {
		return cmp.Compare(b.info.Mode().Type(), a.info.Mode().Type())
	}
	return cmp.Or(a.info.ModTime().Compare(b.info.ModTime()), cmp.Compare(b.info.Size(), a.info.Size()))
}

// errEdited says that somebody else has written a file in the last moment.
var errEdited = errors.New("it was edited here")

// put moves one result.
func (p *putter) put(f *result) error {
	// Where case does not count, a link of the results may have become one of its directories.
	dir := filepath.Dir(f.path)
	if now, err := filepath.EvalSymlinks(dir); err == nil && now != dir {
		return errors.New("its directory has become a link")
	}
	if f.info.IsDir() {
		return p.Umask.MkdirAll(disk.Paths{}, f.path, f.info.Mode().Perm()|0o700)
	}
	part := filepath.Join(dir, "."+filepath.Base(p.Out)+".part")
	if exists(part) { // a Put was killed: it is half a copy, or the file that this one has replaced
		if f.equal {
			if err := p.keep(f, part); err != nil {
				return err
			}
		}
		os.Remove(part)
	}
	if err := p.write(f, part); err != nil {
		return err
	}
	for _, c := range f.copies {
		if err := os.Remove(c.path); err != nil {
			return err
		}
	}
	return nil
}

// write gives a file its place, or one beside it. Part is a free name in that directory.
func (p *putter) write(f *result, part string) (err error) {
	from := f.copies[0].path
	if !isLink(f.info) && !f.equal {
		os.Chmod(from, p.mode(f)) //nolint:errcheck // some file systems have no modes
	}
	switch {
	case f.equal:
		if !f.edited && !isLink(f.info) { // make and its like go by the time
			os.Chtimes(f.path, time.Time{}, f.info.ModTime()) //nolint:errcheck // the content is right
		}
	case f.edited:
		err = errEdited
	case f.old == nil:
		err = create(from, f.path, part)
	default:
		err = p.replace(f, part)
	}
	if errors.Is(err, errEdited) || errors.Is(err, fs.ErrExist) {
		beside, there := nameFor(from, f.path+"."+filepath.Base(p.Out))
		if !there {
			if err := create(from, beside, part); err != nil {
				return err
			}
		}
		p.told.beside(f, beside)
		return nil
	}
	if err == nil {
		p.told.placed = append(p.told.placed, f.path)
	}
	return err
}

// mode returns the permissions that a file gets: a site does not decide who may read and write here.
func (p *putter) mode(f *result) fs.FileMode {
	mode := f.info.Mode().Perm() & p.mask
	if f.old != nil && f.old.Mode().IsRegular() {
		old := f.old.Mode().Perm()
		return old&0o666 | mode&(old>>2)&0o111
	}
	return mode
}

// replace exchanges the old file for the new one, and then looks whether it has got the one that
// it meant: so no edit is lost, whenever it is made.
func (p *putter) replace(f *result, part string) error {
	if !unchanged(f.path, f.old) {
		return errEdited
	}
	if err := duplicate(f.copies[0].path, part); err != nil {
		return err
	}
	if err := exchange(part, f.path); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	err := errEdited
	if unchanged(part, f.old) {
		err = p.keep(f, part)
	}
	if err != nil {
		if back := exchange(part, f.path); back != nil {
			return errors.Join(back, os.Rename(part, f.path))
		}
	}
	return errors.Join(err, os.Remove(part))
}

// keep saves a file that was replaced. The program may never have seen it, and would have added
// to it here.
func (p *putter) keep(f *result, old string) error {
	c := f.copies[0]
	to := filepath.Join(p.Out, replacedName, c.path[len(filepath.Join(p.Out, c.dir)):])
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	if to, there := nameFor(old, to); !there {
		if err := duplicate(old, to); err != nil {
			return err
		}
	}
	p.told.replaced++
	return nil
}

// nameFor returns a path for a file, with a number behind it if another file has it, and whether
// an equal file is there already.
func nameFor(file, path string) (name string, there bool) {
	name = path
	for n := 2; exists(name); n++ {
		if equal(file, name) {
			return name, true
		}
		name = path + "-" + strconv.Itoa(n)
	}
	return name, false
}
