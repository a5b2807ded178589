package staging

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ChangesName is the name of a text file at the top of the results of a worker or task. It lists the
// changes that the result files cannot express, one on each line:
//
//	removed "data/old.csv"
//	mode 0555 "data"
//
// The file exists only if there are such changes. It is transferred like any other result file, and is
// included regardless of the output globs.
const ChangesName = ".zorilla-changes"

// A Change is one line of the file [ChangesName].
type Change struct {
	Path string // relative to the worker's directory, with slashes
	// Removed reports that the program removed an input, replaced a directory with another type of file,
	// or replaced a file with a directory. Each entry below a removed directory has its own Change.
	Removed bool
	// Mode is the new mode if Removed is false. It is listed for an input whose mode has changed. It is
	// also listed for a result whose mode the receiver cannot preserve:
	//   - a mode with setuid, setgid or sticky bits;
	//   - a mode that exceeds the umask;
	//   - a file that its owner cannot read, or a directory that its owner cannot write.
	//
	// The special bits are only for messages. Never apply them to a file.
	Mode fs.FileMode
}

// specialBits are the sticky, setgid and setuid bits of a file mode, in the order of their octal values
// 1000, 2000 and 4000.
var specialBits = [...]fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid}

// String formats the change as a line of the file [ChangesName], without a newline.
func (c Change) String() string {
	if c.Removed {
		return "removed " + strconv.Quote(c.Path)
	}
	octal := uint32(c.Mode.Perm())
	for i, bit := range specialBits {
		if c.Mode&bit != 0 {
			octal |= 0o1000 << i
		}
	}
	return fmt.Sprintf("mode %04o %s", octal, strconv.Quote(c.Path))
}

// ReadChanges parses a file [ChangesName], which may be untrusted. Every path that it yields satisfies
// [wire.ValidPath]. The sequence ends with the first error.
func ReadChanges(r io.Reader) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		lines := bufio.NewScanner(r) // the scanner's line limit of 64 KiB is enough for any quoted path
		for n := 1; lines.Scan(); n++ {
			c, ok := parseChange(lines.Text())
			if !ok {
				yield(Change{}, fmt.Errorf("%w: cannot parse line %d", wire.ErrInvalid, n))
				return
			}
			if !yield(c, nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield(Change{}, err)
		}
	}
}

func parseChange(line string) (c Change, ok bool) {
	verb, quoted, _ := strings.Cut(line, " ")
	switch verb {
	case "removed":
		c.Removed = true
	case "mode":
		var digits string
		digits, quoted, _ = strings.Cut(quoted, " ")
		mode, err := strconv.ParseUint(digits, 8, 12)
		if err != nil {
			return c, false
		}
		c.Mode = fs.FileMode(mode).Perm()
		for i, bit := range specialBits {
			if mode&(0o1000<<i) != 0 {
				c.Mode |= bit
			}
		}
	default:
		return c, false
	}
	var err error
	c.Path, err = strconv.Unquote(quoted)
	return c, err == nil && wire.ValidPath(c.Path)
}

// WriteChanges compares a working directory with the baseline, and writes the file [ChangesName] into it
// if there is anything to list. Call it after the program has ended and before [Collect].
func (s *Baseline) WriteChanges(ctx context.Context, root *os.Root) error {
	top, err := openTop(root)
	if err != nil {
		return err
	}
	changes := changeList{before: s}
	var mu sync.Mutex
	w := walker{
		enter: func(f *walkEntry) bool {
			return disk.DeviceOf(f.info) == disk.DeviceOf(top) && f.info.Mode()&0o500 == 0o500
		},
		visit: func(f *walkEntry) error {
			mu.Lock()
			defer mu.Unlock()
			changes.visit(f)
			return nil
		},
	}
	if err := w.walkParallel(ctx, root); err != nil {
		return err
	}
	changes.findRemoved(root)
	return changes.write(root)
}

// MaterializeChanges is [Materialize] for a file set that [Collect] made after [Baseline.WriteChanges]. The
// directory root must contain the inputs of that baseline. The inputs that the set lists as removed are
// removed first.
func MaterializeChanges(ctx context.Context, set Name, store *Store, root *os.Root) error {
	isList := func(f *wire.File) bool { return f.Path == ChangesName }
	if err := store.materialize(ctx, set, root, inputPolicy(), isList); err != nil {
		return err
	}
	list, err := root.OpenFile(ChangesName, disk.ReadFlags, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return Materialize(ctx, set, store, root)
	}
	if err != nil {
		return err
	}
	defer list.Close()
	var modes []Change
	for c, err := range ReadChanges(list) {
		if err == nil && c.Removed {
			err = disk.RemoveBelow(root, c.Path)
		} else if err == nil {
			modes = append(modes, c)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", ChangesName, err)
		}
	}
	if err := store.materialize(ctx, set, root, inputPolicy(), func(f *wire.File) bool { return !isList(f) }); err != nil {
		return err
	}
	for _, c := range slices.Backward(modes) {
		disk.Chmod(root, c.Path, c.Mode) //nolint:errcheck // the file set may lack the file
	}
	return root.Remove(ChangesName)
}

// A changeList collects the changes in a working directory during a walk.
type changeList struct {
	before     *Baseline
	taskInputs map[string]stamp // input files of the current task only, in addition to the job's input files in the field before
	present    int              // number of input files and directories that still exist, as found by the walk so far
	list       []Change
}

// input returns the metadata that a path had when the program started, and whether the path existed then.
func (c *changeList) input(path string) (stamp, bool) {
	if s, ok := c.taskInputs[path]; ok {
		return s, true
	}
	s, ok := c.before.files[path]
	return s, ok
}

// visit records a change if the entry's mode must be listed in [ChangesName], and counts the inputs that
// still exist. It must be called for each entry of the working directory.
func (c *changeList) visit(f *walkEntry) {
	old, known := c.input(f.path)
	if known && old.mode.IsDir() == f.info.IsDir() {
		c.present++
	}
	mode := f.info.Mode() &^ fs.ModeType
	if f.info.IsDir() {
		mode &^= c.before.inherited
	}
	limited := c.before.Umask.Limit(mode) != mode
	changed := false
	if oldMode, ok := c.before.dirModes[f.path]; ok && f.info.IsDir() {
		changed = mode != oldMode
	} else if f.info.IsDir() {
		changed = mode&0o700 != 0o700 || limited
	} else if f.info.Mode().IsRegular() && known && old.mode.IsRegular() {
		changed = mode != old.mode.Perm()
	} else if f.info.Mode().IsRegular() {
		changed = mode&0o400 == 0 || limited
	}
	if changed && len(f.path) <= wire.MaxPath {
		c.list = append(c.list, Change{Path: f.path, Mode: mode})
	}
}

// findRemoved adds a change for each input that no longer exists. It does no I/O if the walk found all
// inputs.
func (c *changeList) findRemoved(root *os.Root) {
	var onlyTaskInputs []string
	for name := range c.taskInputs {
		if _, ok := c.before.files[name]; !ok {
			onlyTaskInputs = append(onlyTaskInputs, name)
		}
	}
	if c.present == len(c.before.files)+len(onlyTaskInputs) {
		return
	}
	names := slices.AppendSeq(onlyTaskInputs, maps.Keys(c.before.files))
	slices.Sort(names) // a directory comes before its contents
	removed := make(map[string]bool)
	for _, name := range names {
		if !removed[parent(name)] {
			old, _ := c.input(name)
			info, err := root.Lstat(name)
			missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
			if !missing && (err != nil || info.IsDir() == old.mode.IsDir()) {
				continue
			}
		}
		removed[name] = true
		c.list = append(c.list, Change{Path: name, Removed: true})
	}
}

// write writes the file [ChangesName] into dir, unless the list is empty.
func (c *changeList) write(dir *os.Root) error {
	if len(c.list) == 0 {
		return nil
	}
	slices.SortStableFunc(c.list, func(a, b Change) int { return wire.ComparePaths(a.Path, b.Path) })
	var text []byte
	for _, change := range c.list {
		text = fmt.Appendln(text, change)
	}
	err := disk.ReplaceFile(dir, ChangesName, text, 0o644)
	if err != nil && unlockTop(dir) == nil { // the program may have made its directory read-only
		err = disk.ReplaceFile(dir, ChangesName, text, 0o644)
	}
	return err
}

// isChanges reports whether a path in a set of results names a file [ChangesName]. In a file set with
// the results of several tasks the file is in the directory of its task.
func isChanges(path string) bool {
	_, rest, _ := strings.Cut(path, "/")
	return path == ChangesName || rest == ChangesName
}
