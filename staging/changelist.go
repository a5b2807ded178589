package staging

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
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

// MaterializeChanges is [Materialize] for a file set with the results of [Workspace.Finish]. The
// directory root must contain the same inputs as that workspace. The inputs that the set lists as removed
// are removed first.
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

// A changeList collects the lines of a file [ChangesName].
type changeList struct {
	umask     disk.Umask
	inherited fs.FileMode // [fs.ModeSetgid] if the workspace passes that bit on to new directories
	changes   []Change
}

func (c *changeList) addRemoval(path string) {
	c.changes = append(c.changes, Change{Path: path, Removed: true})
}

// addMode lists the mode of an entry if that is necessary; see [Change.Mode]. The argument old is nil for a new entry.
func (c *changeList) addMode(path string, full fs.FileMode, old *changes.File) {
	mode := full &^ fs.ModeType
	needed := fs.FileMode(0o400)
	if full.IsDir() {
		mode = mode &^ c.inherited
		needed = 0o700
	}

	var listed bool
	switch {
	case (!full.IsDir() && !full.IsRegular()) || len(path) > wire.MaxPath: // the entry has no mode, or cannot be sent
	case !HasModes: // the 0666 that Windows shows is not the program's choice
	case old != nil && old.Mode.Type() == full.Type():
		listed = mode != old.Mode.Perm()
	default:
		listed = mode&needed != needed || c.umask.Limit(mode) != mode
	}
	if listed {
		c.changes = append(c.changes, Change{Path: path, Mode: mode})
	}
}

func (c *changeList) text() (text []byte) {
	slices.SortStableFunc(c.changes, func(a, b Change) int { return wire.ComparePaths(a.Path, b.Path) })
	for _, change := range c.changes {
		text = fmt.Appendln(text, change)
	}
	return text
}

// isChanges reports whether a path in a set of results names a file [ChangesName]. In a file set with
// the results of several tasks the file is in the directory of its task.
func isChanges(path string) bool {
	_, rest, _ := strings.Cut(path, "/")
	return path == ChangesName || rest == ChangesName
}
