package vm

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A tree is one end of a directory or file that the host and the VM both have. Each end records the state of its
// own files after a transfer, and later sends only the files that differ from that record. A tree is not safe for
// concurrent use.
type tree struct {
	dir   string
	only  string // if the tree is a single file, its name in dir
	known changes.Baseline
	clock *changes.Clock
}

func newTree(dir, only string) *tree {
	return &tree{dir: dir, only: only, clock: changes.NewClock(filepath.Join(dir, only))}
}

func (t *tree) open() (*os.Root, error) {
	return os.OpenRoot(t.dir + "/") //nolint:forbidigo // the other end controls only the contents of dir
}

// stampOf is like [changes.StampOf], but includes the time of a directory, because a transfer preserves it.
func stampOf(info fs.FileInfo) changes.Stamp {
	s := changes.StampOf(info)
	s.Modified = info.ModTime().UnixNano()
	return s
}

// A record is one message of a transfer. The receiver sends a [reply] after the last record.
type record struct {
	Kind   recordKind
	Path   []byte `cbor:",omitempty"` // slash-separated, and relative to the tree
	Mode   uint32 `cbor:",omitempty"` // permission bits
	Time   int64  `cbor:",omitempty"` // modification time, in nanoseconds since 1970
	Offset int64  `cbor:",omitempty"`
	Data   []byte `cbor:",omitempty"`
}

type recordKind uint8

const (
	recordRemove  recordKind = iota + 1
	recordDir                // a directory
	recordSymlink            // a symbolic link to Data
	recordLink               // a hard link to the path Data
	recordFile               // a regular file; recordData follows for each part that is not zero, and then recordEnd
	recordData               // Data at Offset
	recordEnd                // the end of a file of Offset bytes
	recordCommit             // the end of the transfer
	recordCancel             // the end of a transfer that must not take effect; Data is the error, if there was one
)

// blockSize is the size of the data in one record, in bytes.
const blockSize = 64 << 10

// A selection chooses files of a tree. [glob.List] is one.
type selection interface {
	Match(name string) bool
	Enters(dir string) bool // reports whether a path inside dir could match
}

// everything is the selection of all files.
type everything struct{}

func (everything) Match(string) bool  { return true }
func (everything) Enters(string) bool { return true }

// A listing holds the state of files, by their path in a tree.
type listing map[string]*listedFile

type listedFile struct {
	fs.FileInfo
	changed bool // since the last transfer
}

func sameStamp(a, b *listedFile) bool { return stampOf(a) == stampOf(b) }

// scan lists the selected directories, regular files and symbolic links.
func (t *tree) scan(ctx context.Context, selected selection) (listing, error) {
	found := make(listing)
	root, err := t.open()
	if errors.Is(err, fs.ErrNotExist) { // a program may remove its own directory
		return found, nil
	}
	if err != nil {
		return nil, err
	}
	defer root.Close()

	w := changes.Walker{Enter: func(e *changes.Entry) bool { return selected.Enters(e.Path) }}
	w.Select = func(name string, isDir bool) bool {
		return t.contains(name) && (isDir || selected.Match(name))
	}
	w.Visit = func(e *changes.Entry) error {
		if selected.Match(e.Path) && e.Info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) == 0 {
			found[e.Path] = &listedFile{e.Info, t.hasChanged(e)}
		}
		return e.Err
	}
	return found, w.Walk(ctx, root)
}

// contains reports whether a path in t.dir belongs to the tree.
func (t *tree) contains(name string) bool { return t.only == "" || name == t.only }

func (t *tree) hasChanged(e *changes.Entry) bool {
	if old := t.known.Lookup(e.Path); old != nil && e.Info.IsDir() {
		return old.Stamp != stampOf(e.Info)
	}
	return !t.known.Verify(e, t.clock)
}

// changes returns the selected paths that differ from the last transfer, in the order in which they are sent:
// removed files, directories, and then the other files in the order of their last change. The host relies on that
// order to decide whether a checkpoint is complete.
func (t *tree) changes(now listing, selected selection) []string {
	var removed, changed []string
	for name := range t.known.All() {
		if now[name] == nil && selected.Match(name) {
			removed = append(removed, name)
		}
	}

	for name, info := range now {
		if info.changed {
			changed = append(changed, name)
		}
	}

	slices.Sort(removed)
	slices.Reverse(removed)
	slices.SortFunc(changed, func(a, b string) int {
		return cmp.Or(
			cmp.Compare(stampOf(now[a]).Changed, stampOf(now[b]).Changed), // zero for directories
			cmp.Compare(markerLast(a), markerLast(b)),
			cmp.Compare(a, b))
	})
	return append(removed, changed...)
}

// sendAll sends all changes. No program may be changing the tree.
func (t *tree) sendAll(ctx context.Context, conn io.ReadWriter) error {
	now, err := t.scan(ctx, everything{})
	if err != nil {
		return cancelTransfer(conn, err)
	}
	return t.send(ctx, conn, now, t.changes(now, everything{}), func() bool { return true })
}

// send transfers the named files in the state now. After it has read them, it cancels the transfer unless valid
// returns true.
func (t *tree) send(ctx context.Context, conn io.ReadWriter, now listing, names []string, valid func() bool) error {
	w := bufio.NewWriterSize(conn, 2*blockSize)
	linked := make(map[disk.FileID]string)
	block := make([]byte, blockSize)
	var root *os.Root
	var err error
	if len(now) > 0 { // otherwise the directory may be gone, and only removals are sent
		if root, err = t.open(); err != nil {
			return cancelTransfer(conn, err)
		}
		defer root.Close()
	}

	for _, name := range names {
		if err = sendEntry(w, root, name, now[name], linked, block); err != nil {
			break
		}
	}

	if err := w.Flush(); err != nil {
		return err
	}
	if err != nil || !valid() {
		return cancelTransfer(conn, err)
	}

	if err := wire.WriteValue(conn, record{Kind: recordCommit}); err != nil {
		return err
	}
	if _, err := readReply(conn); err != nil {
		return err
	}

	for _, name := range names {
		if info := now[name]; info != nil {
			t.known.Record(ctx, root, name, stampOf(info), t.clock)
		} else {
			t.known.Forget(name)
		}
	}
	return nil
}

// cancelTransfer ends a transfer without effect, and returns cause. Cause is nil if there is nothing to send yet.
func cancelTransfer(w io.Writer, cause error) error {
	r := record{Kind: recordCancel}
	if cause != nil {
		r.Data = []byte(wire.Text(cause.Error()))
	}
	return errors.Join(cause, wire.WriteValue(w, r))
}

// sendEntry sends the records for one path. Info is nil if the path was removed. Linked holds the files with several
// names that the transfer has sent so far.
func sendEntry(w io.Writer, root *os.Root, name string, info *listedFile, linked map[disk.FileID]string, block []byte) error {
	r := record{Kind: recordRemove, Path: []byte(name)}
	if info == nil {
		return wire.WriteValue(w, r)
	}

	r.Mode = uint32(info.Mode().Perm())
	r.Time = info.ModTime().UnixNano()
	id, names := disk.HardLinks(info)

	switch {
	case info.IsDir():
		r.Kind = recordDir
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := root.Readlink(name)
		if err != nil {
			return err
		}
		r.Kind = recordSymlink
		r.Data = []byte(target)
	case linked[id] != "":
		r.Kind = recordLink
		r.Data = []byte(linked[id])
	default:
		if names > 1 {
			linked[id] = name
		}
		r.Kind = recordFile
		if err := wire.WriteValue(w, r); err != nil {
			return err
		}
		return sendContent(w, root, name, info.Size(), block)
	}
	return wire.WriteValue(w, r)
}

// sendContent sends at most size bytes of a file, except the blocks that contain only zeros.
func sendContent(w io.Writer, root *os.Root, name string, size int64, block []byte) error {
	f, err := disk.FS{Dir: root}.OpenRegular(name)
	if err != nil {
		return err
	}
	defer f.Close()

	sparse := size > blockSize && disk.ReportsHoles(f)
	for offset := int64(0); offset < size; offset += blockSize {
		if sparse {
			offset = min(disk.NextData(f, offset, size), size)
		}
		n, err := f.ReadAt(block[:min(blockSize, size-offset)], offset)
		if errors.Is(err, io.EOF) { // a running program has truncated the file
			size = offset + int64(n)
		} else if err != nil {
			return err
		}

		if disk.IsZero(block[:n]) {
			continue
		}
		if err := wire.WriteValue(w, record{Kind: recordData, Offset: offset, Data: block[:n]}); err != nil {
			return err
		}
	}
	return wire.WriteValue(w, record{Kind: recordEnd, Offset: size})
}

// sortedPaths returns the keys of m, with each directory before its contents.
func sortedPaths[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
