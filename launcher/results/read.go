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

// A Reader shows what the tasks of a sweep printed.
type Reader struct {
	Numbers []int // of the tasks, by their index

	path    string
	outputs *os.File      // nil: there are none
	at      map[int]int64 // where in it the output of a task is, by its index
}

// Read opens the results in a directory. Its error matches [fs.ErrNotExist] where there are none
// of a sweep.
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
			return nil, fmt.Errorf("%s: there is no task %q", f.Name(), fields[0])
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
			break // of a write that was cut off
		}
		r.at[int(o.Index)] = at
		at += o.Size()
	}
	return r, nil
}

// Close ends the use of the directory.
func (r *Reader) Close() error {
	if r.outputs == nil {
		return nil
	}
	return r.outputs.Close()
}

// Left reports whether the task with an index has left anything.
func (r *Reader) Left(index int) bool {
	if _, err := os.Lstat(filepath.Join(r.path, tasks.Name(r.Numbers[index]))); err == nil {
		return true
	}
	_, ok := r.at[index]
	return ok
}

// Output copies what the task with an index printed.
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

// show copies a file or, where there is none, a text.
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
