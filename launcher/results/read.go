package results

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A Reader reads the stdout and stderr of a sweep's tasks.
type Reader struct {
	Numbers []int // task numbers, by index

	path   string
	packed *Packed
}

// Read opens the results of a sweep in a directory. Its error matches [fs.ErrNotExist] if the directory
// has none.
func Read(path string) (*Reader, error) {
	f, err := os.Open(filepath.Join(path, tasks.TableName))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := &Reader{path: path, packed: NewPacked(path)}
	table := csv.NewReader(f)
	table.ReuseRecord = true
	for {
		fields, err := table.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
		if n, err := strconv.Atoi(fields[0]); err == nil {
			r.Numbers = append(r.Numbers, n)
		} else if len(r.Numbers) > 0 {
			return nil, fmt.Errorf("%s: invalid task number %q", f.Name(), fields[0])
		}
	}
	return r, r.packed.update()
}

// HasOutput reports whether the task with the given index has a directory, or a record in the shared
// outputs file.
func (r *Reader) HasOutput(index int) bool {
	if _, err := os.Lstat(filepath.Join(r.path, tasks.Name(r.Numbers[index]))); err == nil {
		return true
	}
	_, ok := r.packed.at[index]
	return ok
}

// Output copies the stdout and stderr of the task with the given index.
func (r *Reader) Output(index int, stdout, stderr io.Writer) error {
	packed, err := r.packed.read(index)
	if err != nil {
		return err
	}
	dir := filepath.Join(r.path, tasks.Name(r.Numbers[index]))
	return errors.Join(show(filepath.Join(dir, "stdout"), packed.Stdout, stdout), show(filepath.Join(dir, "stderr"), packed.Stderr, stderr))
}

// show copies the file at path to w. If the file does not exist, it writes text instead.
func show(path string, text []byte, w io.Writer) error {
	f, err := os.Open(path)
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

// Packed reads the file in which a large sweep stores the short outputs of all its tasks. A launcher may be
// appending to the file. A Packed is not safe for concurrent use.
type Packed struct {
	path string
	at   map[int]int64 // offset of each task's newest record, by index
	size int64         // bytes of the records that are in at
}

// NewPacked returns a reader for the results of a sweep in a directory. The file need not exist.
func NewPacked(dir string) *Packed {
	return &Packed{path: filepath.Join(dir, outputsName), at: make(map[int]int64)}
}

// Output returns the newest record of the task with the given index. It is empty if the file has none.
func (p *Packed) Output(index int) (sweep.Output, error) {
	if err := p.update(); err != nil {
		return sweep.Output{}, err
	}
	return p.read(index)
}

// update indexes the records that were appended since the last call.
func (p *Packed) update() error {
	f, err := os.Open(p.path)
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
		p.at[int(o.Index)] = p.size
		p.size += o.Size()
	}
	return nil
}

func (p *Packed) read(index int) (sweep.Output, error) {
	at, ok := p.at[index]
	if !ok {
		return sweep.Output{}, nil
	}
	f, err := os.Open(p.path)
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
