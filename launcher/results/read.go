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

	path    string
	outputs *os.File      // shared file with the output of tasks that have no directory; nil if it does not exist
	at      map[int]int64 // offset of each task's record in outputs, by index
}

// Read opens the results of a sweep in a directory. Its error matches [fs.ErrNotExist] if the directory
// has none.
func Read(path string) (*Reader, error) {
	f, err := os.Open(filepath.Join(path, tasks.TableName))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	r := &Reader{path: path, at: make(map[int]int64)}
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
	r.outputs, err = os.Open(filepath.Join(path, outputsName))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	at := int64(0)
	for o, err := range sweep.Outputs(r.outputs) {
		if err != nil {
			break // the last record is incomplete
		}
		r.at[int(o.Index)] = at
		at += o.Size()
	}
	return r, nil
}

// Close closes the Reader.
func (r *Reader) Close() error {
	if r.outputs == nil {
		return nil
	}
	return r.outputs.Close()
}

// HasOutput reports whether the task with the given index has a directory, or a record in the shared
// outputs file.
func (r *Reader) HasOutput(index int) bool {
	if _, err := os.Lstat(filepath.Join(r.path, tasks.Name(r.Numbers[index]))); err == nil {
		return true
	}
	_, ok := r.at[index]
	return ok
}

// Output copies the stdout and stderr of the task with the given index.
func (r *Reader) Output(index int, stdout, stderr io.Writer) error {
	packed := new(sweep.Output)
	if at, ok := r.at[index]; ok {
		var err error
		if packed, err = sweep.OutputAt(r.outputs, at); err != nil {
			return err
		}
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
