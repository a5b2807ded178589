package sweep

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A table of tasks is a file with these parts:
//   - the header line tableHead
//   - the encoded tasks, one after another
//   - the index: the offset of each task, and that of the end of the last task (uint32)
//   - the number of tasks (uint32)
//
// Fixed-size numbers are little-endian. The others are varints as in encoding/binary.
const (
	tableHead = "zorilla tasks 1\n"
	maxTable  = 1<<32 - 1 // limit on the bytes before the index
	maxTask   = wire.MaxExecTotal
)

// Task holds the settings that are specific to one task of a sweep.
type Task struct {
	Number uint64   // task number as the user sees it
	Args   []Arg    // arguments that differ from the program's
	Env    []string // environment variables, as K=V
	Inputs []string // paths of input files that only this task receives

	SiteFiles []SiteFile // input files of only this task that are stored at sites
}

// A SiteFile is a task's own file or directory that is stored at a site.
type SiteFile struct {
	Site   string
	Src    string     // absolute path at the site
	Path   string     // path in the worker's directory
	Listed wire.Stamp // its state when the run began
	Scope  wire.SiteScope
	Proof  wire.SiteFileProof

	Optional bool // the user has not named the file, so the task runs without it if it violates Scope
}

// Arg is an argument of a task's command. It replaces one of the program's arguments.
type Arg struct {
	At   int // index in Argv; the argument is appended if At is past the end
	Text string
}

// Argv returns a copy of program, the job's command line, with the task's arguments applied.
func (t *Task) Argv(program []string) []string {
	argv := append(make([]string, 0, len(program)+1), program...)
	for _, w := range t.Args {
		if w.At < len(argv) {
			argv[w.At] = w.Text
		} else {
			argv = append(argv, w.Text)
		}
	}
	return argv
}

// ErrTable is wrapped by every error for a malformed table of tasks.
var ErrTable = errors.New("malformed task table")

// TableWriter writes a [Table].
type TableWriter struct {
	w      io.Writer
	at     int64
	starts []byte
	buf    []byte
}

// NewTable returns a TableWriter that writes to w, which must be empty. [TableWriter.Close] completes the
// table.
func NewTable(w io.Writer) *TableWriter { return &TableWriter{w: w} }

// Add writes the next task.
func (t *TableWriter) Add(task *Task) error {
	b := t.buf[:0]
	if t.at == 0 {
		b = append(b, tableHead...)
	}
	head := len(b)
	if err := task.check(); err != nil {
		return err
	}

	b = binary.AppendUvarint(b, task.Number)
	b = binary.AppendUvarint(b, uint64(len(task.Args)))
	for _, w := range task.Args {
		b = appendText(binary.AppendUvarint(b, uint64(w.At)), w.Text)
	}
	for _, list := range [][]string{task.Env, task.Inputs} {
		b = binary.AppendUvarint(b, uint64(len(list)))
		for _, s := range list {
			b = appendText(b, s)
		}
	}
	for _, f := range task.SiteFiles {
		b = appendSiteFile(b, f)
	}
	t.buf = b

	switch {
	case len(b)-head > maxTask:
		err := fmt.Errorf("task %d: its arguments and variables have %d bytes, but the limit is %d", task.Number, len(b)-head, maxTask)
		return hint.Errorf(err, "write the values to a file, and pass the file's name to the task")
	case len(t.starts) == 4*wire.MaxTasks:
		return fmt.Errorf("the sweep has more than the maximum of %d tasks", wire.MaxTasks)
	case t.at+int64(len(b)) > maxTable:
		return fmt.Errorf("task %d: the total size of the tasks' arguments exceeds %d bytes", task.Number, maxTable)
	}

	t.starts = binary.LittleEndian.AppendUint32(t.starts, uint32(t.at+int64(head)))
	return t.write(b)
}

func (t *TableWriter) write(b []byte) error {
	n, err := t.w.Write(b)
	t.at += int64(n)
	return err
}

// Close writes the index. It does not close the underlying writer.
func (t *TableWriter) Close() error {
	if len(t.starts) == 0 {
		return errors.New("the sweep has no tasks")
	}
	n := len(t.starts) / 4
	end := binary.LittleEndian.AppendUint32(t.starts, uint32(t.at))
	return t.write(binary.LittleEndian.AppendUint32(end, uint32(n)))
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendSiteFile(b []byte, f SiteFile) []byte {
	for _, text := range []string{f.Site, f.Src, f.Path, f.Scope.Dir, string(f.Proof[:])} {
		b = appendText(b, text)
	}

	var flags uint64
	for bit, isSet := range f.flags() {
		if *isSet {
			flags |= 1 << bit
		}
	}
	for _, n := range []uint64{flags, uint64(f.Listed.Size), uint64(f.Listed.ModTime)} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// flags returns the fields that are encoded as the bits of one number.
func (f *SiteFile) flags() []*bool { return []*bool{&f.Listed.IsDir, &f.Scope.Confined, &f.Optional} }

// check returns an error if an argument, variable or input path of t is invalid.
func (t *Task) check() error {
	for _, w := range t.Args {
		if w.At < 0 || w.At >= wire.MaxArgs { // the text is not checked for NUL bytes, because wire.DirMark uses them
			return fmt.Errorf("task %d: invalid position %d of argument %.64q", t.Number, w.At, w.Text)
		}
	}
	for _, s := range t.Env {
		if strings.IndexByte(s, '=') < 1 || strings.IndexByte(s, 0) >= 0 {
			return fmt.Errorf("task %d: invalid environment variable %.64q", t.Number, s)
		}
	}
	for _, s := range t.Inputs {
		if !wire.ValidPath(s) {
			return fmt.Errorf("task %d: invalid input path %.64q", t.Number, s)
		}
	}
	for _, f := range t.SiteFiles {
		if !wire.ValidSitePath(f.Src) || !wire.ValidPath(f.Path) {
			return fmt.Errorf("task %d: invalid input path %.64q", t.Number, f.Src)
		}
	}
	return nil
}

// Table reads a table of tasks. It is safe for concurrent use.
type Table struct {
	r    io.ReaderAt
	n    int
	from int64 // offset of the index
}

// OpenTable opens the table in a file of the given size. Its errors, and those of [Table.Task], match
// ErrTable if the file is malformed.
func OpenTable(r io.ReaderAt, size int64) (*Table, error) {
	var head [len(tableHead)]byte
	var last [4]byte
	if size < int64(len(head)+2*len(last)) {
		return nil, fmt.Errorf("%w: the file has only %d bytes", ErrTable, size)
	}
	if err := errors.Join(readFull(r, head[:], 0), readFull(r, last[:], size-4)); err != nil {
		return nil, err
	}

	n := binary.LittleEndian.Uint32(last[:])
	t := &Table{r, int(n), size - 4*int64(n) - 8}
	validCount := n > 0 && n <= wire.MaxTasks
	if string(head[:]) != tableHead || !validCount || t.from < int64(len(head)) {
		return nil, fmt.Errorf("%w: header %q, %d tasks in %d bytes", ErrTable, head[:], n, size)
	}
	return t, nil
}

func readFull(r io.ReaderAt, b []byte, at int64) error {
	if n, err := r.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("read task data: %w", err)
	}
	return nil
}

// Len returns how many tasks there are.
func (t *Table) Len() int { return t.n }

// Task returns the task at index.
func (t *Table) Task(index int) (*Task, error) {
	if index < 0 || index >= t.n {
		return nil, fmt.Errorf("task index %d is out of range: the table has %d tasks", index, t.n)
	}

	var at [8]byte
	if err := readFull(t.r, at[:], t.from+4*int64(index)); err != nil {
		return nil, err
	}

	from := int64(binary.LittleEndian.Uint32(at[:]))
	to := int64(binary.LittleEndian.Uint32(at[4:]))
	outside := from < int64(len(tableHead)) || to <= from || to > t.from
	if outside || to-from > maxTask {
		return nil, fmt.Errorf("%w: task index %d has the invalid offsets %d to %d", ErrTable, index, from, to)
	}

	b := make([]byte, to-from)
	if err := readFull(t.r, b, from); err != nil {
		return nil, err
	}

	task, ok := parseTask(b)
	if !ok || task.check() != nil {
		return nil, fmt.Errorf("%w: cannot decode task index %d", ErrTable, index)
	}
	return task, nil
}

// parseTask decodes a task, which must occupy all of b.
func parseTask(b []byte) (*Task, bool) {
	p := parser{b, true}
	t := &Task{Number: p.number()}
	for range p.count() {
		t.Args = append(t.Args, Arg{int(min(p.number(), wire.MaxArgs)), p.text()})
	}
	for range p.count() {
		t.Env = append(t.Env, p.text())
	}
	for range p.count() {
		t.Inputs = append(t.Inputs, p.text())
	}
	for len(p.rest) > 0 { // the files at sites have no count, so they cost other tasks nothing
		t.SiteFiles = append(t.SiteFiles, p.siteFile())
	}
	return t, p.ok
}

// parser consumes values from the front of a byte slice. The first malformed value sets ok to false.
type parser struct {
	rest []byte
	ok   bool
}

func (p *parser) number() uint64 {
	v, n := binary.Uvarint(p.rest)
	if n <= 0 {
		p.ok = false
		p.rest = nil
		return 0
	}
	p.rest = p.rest[n:]
	return v
}

// count reads the length of a string or list. Each element takes at least one byte, so the length cannot
// exceed the remaining input.
func (p *parser) count() int {
	n := p.number()
	if n > uint64(len(p.rest)) {
		p.ok = false
		p.rest = nil
		return 0
	}
	return int(n)
}

func (p *parser) text() string {
	n := p.count()
	s := string(p.rest[:n])
	p.rest = p.rest[n:]
	return s
}

func (p *parser) siteFile() SiteFile {
	f := SiteFile{Site: p.text(), Src: p.text(), Path: p.text()}
	f.Scope.Dir = p.text()
	copy(f.Proof[:], p.text())

	flags := p.number()
	for bit, isSet := range f.flags() {
		*isSet = flags&(1<<bit) != 0
	}
	f.Listed.Size = int64(p.number())
	f.Listed.ModTime = int64(p.number())
	return f
}
