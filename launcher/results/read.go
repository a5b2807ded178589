package results

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Reader reads the stdout and stderr of a sweep's tasks.
type Reader struct {
	Numbers []int // task numbers, by index

	path    string
	packed  *Packed
	outputs *readAhead // the file of packed; nil if it has no records
	hasDirs bool       // some task may have a directory
}

// Read opens the results of a sweep in a directory. Its error matches [fs.ErrNotExist] if the directory
// has none. The caller must close the Reader.
func Read(path string) (*Reader, error) {
	state, err := openState(path, nil)
	if err != nil {
		return nil, err
	}
	defer state.Close()

	r := &Reader{path: path, packed: NewPacked(path)}
	if r.Numbers, err = tasks.ReadNumbers(state); err != nil {
		return nil, stateError(path, err)
	}

	if err := r.packed.update(); err != nil {
		return nil, err
	}
	r.hasDirs = mayHaveTaskDirs(path) // after update, because a task's directory is in place before its record
	if r.packed.size > 0 {
		outputs, err := r.packed.open()
		if err != nil {
			return nil, err
		}
		r.outputs = &readAhead{file: outputs}
	}
	return r, nil
}

// Close releases the Reader's files.
func (r *Reader) Close() error {
	if r.outputs == nil {
		return nil
	}
	return r.outputs.file.Close()
}

// HasOutput reports whether the task with the given index has a directory, or a record in the shared
// outputs file.
func (r *Reader) HasOutput(index int) bool {
	if _, err := os.Lstat(filepath.Join(r.path, tasks.Name(r.Numbers[index]))); err == nil {
		return true
	}
	_, ok := r.packed.offset(index)
	return ok
}

// Output copies the stdout and stderr of the task with the given index.
func (r *Reader) Output(index int, stdout, stderr io.Writer) error {
	packed := new(sweep.Output)
	if at, ok := r.packed.offset(index); ok {
		var err error
		if packed, err = sweep.OutputAt(r.outputs, at); err != nil {
			return err
		}
	}

	if !r.hasDirs {
		_, errOut := stdout.Write(packed.Stdout)
		_, errErr := stderr.Write(packed.Stderr)
		return errors.Join(errOut, errErr)
	}
	dir := filepath.Join(r.path, tasks.Name(r.Numbers[index]))
	return errors.Join(show(filepath.Join(dir, "stdout"), packed.Stdout, stdout), show(filepath.Join(dir, "stderr"), packed.Stderr, stderr))
}

// show copies the file at path to w. If the file does not exist, it writes text instead.
func show(path string, text []byte, w io.Writer) error {
	f, err := disk.OpenRegular(path)
	if errors.Is(err, fs.ErrNotExist) {
		_, err := w.Write(text)
		return err
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// A readAhead saves system calls if most reads of a file are small and near the previous one.
type readAhead struct {
	file  *os.File
	buf   [4 << 10]byte
	start int64 // offset of buf in the file
	size  int   // number of valid bytes in buf
}

// ReadAt implements [io.ReaderAt], but is not safe for concurrent use.
func (r *readAhead) ReadAt(p []byte, at int64) (int, error) {
	if len(p) > len(r.buf) {
		return r.file.ReadAt(p, at)
	}
	if at < r.start || at+int64(len(p)) > r.start+int64(r.size) {
		var err error
		r.start = at
		r.size, err = r.file.ReadAt(r.buf[:], at)
		if r.size < len(p) {
			return copy(p, r.buf[:r.size]), err
		}
	}
	return copy(p, r.buf[at-r.start:r.size]), nil
}

// Packed reads the file in which a sweep with --pack-logs stores the short outputs of all its tasks. A launcher may
// be appending to the file. A Packed is not safe for concurrent use.
type Packed struct {
	dir  string
	at   []int64 // 1 + offset of each task's newest record, by index; 0 if it has none
	size int64   // bytes of the records that are in at
}

// NewPacked returns a reader for the results of a sweep in a directory. The file need not exist.
func NewPacked(dir string) *Packed {
	return &Packed{dir: dir}
}

// open opens the file. Another user may have replaced it by a link or a named pipe.
func (p *Packed) open() (*os.File, error) {
	out, err := record.OpenOutRoot(p.dir)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	return disk.FS{Dir: out}.OpenRegular(outputsName)
}

// Output returns the newest record of the task with the given index. It is empty if the file has none.
func (p *Packed) Output(index int) (sweep.Output, error) {
	if err := p.update(); err != nil {
		return sweep.Output{}, err
	}
	at, ok := p.offset(index)
	if !ok {
		return sweep.Output{}, nil
	}

	f, err := p.open()
	if err != nil {
		return sweep.Output{}, err
	}
	defer f.Close()

	o, err := sweep.OutputAt(f, at)
	if err != nil {
		return sweep.Output{}, err
	}
	return *o, nil
}

// update indexes the records that were appended since the last call.
func (p *Packed) update() error {
	f, err := p.open()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := f.Seek(p.size, io.SeekStart); err != nil {
		return err
	}

	for o, err := range sweep.Outputs(f) {
		if err != nil {
			break // the last record is incomplete
		}
		if o.Index >= wire.MaxTasks {
			return fmt.Errorf("%s is damaged: it has a task with the index %d", outputsName, o.Index)
		}
		if missing := int(o.Index) + 1 - len(p.at); missing > 0 {
			p.at = append(p.at, make([]int64, missing)...)
		}
		p.at[o.Index] = 1 + p.size
		p.size += o.Size()
	}
	return nil
}

// offset returns the position of a task's newest record, and reports whether it has one.
func (p *Packed) offset(index int) (int64, bool) {
	if index >= len(p.at) || p.at[index] == 0 {
		return 0, false
	}
	return p.at[index] - 1, true
}
