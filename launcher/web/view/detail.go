package view

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxFiles is the number of directory entries of a task that are read.
const maxFiles = 200

// Detail is one task with the end of its output and the list of its files.
type Detail struct {
	Task
	ParamNames []string `json:"param_names,omitempty"`
	Dir        string   `json:"dir,omitempty"` // the task's directory; omitted if it has none
	Stdout     Output   `json:"stdout"`
	Stderr     Output   `json:"stderr"`
	Files      []File   `json:"files"`
	MoreFiles  bool     `json:"more_files,omitempty"`
	MovedTo    string   `json:"moved_to,omitempty"` // the directory to which --out . moves the files of successful tasks
	Problem    string   `json:"problem,omitempty"`  // why the output is missing
}

// Output is the end of a task's stdout or stderr.
type Output struct {
	Text    string `json:"text"`
	Size    int64  `json:"size"`              // bytes in the whole stream
	Skipped int64  `json:"skipped,omitempty"` // bytes before Text
}

// A File is an output file of a task.
type File struct {
	Path string `json:"path"` // relative to the task's directory
	Size int64  `json:"size"`
}

// Detail describes one task, with at most limit bytes of each output stream. The error matches [fs.ErrNotExist]
// if the run has no such task.
func (r *Run) Detail(ctx context.Context, number, limit int) (Detail, error) {
	index := r.table.index(number)
	if index < 0 {
		return Detail{}, &missingError{fmt.Sprintf("run %s has no %s", r.info.Header.Run, r.taskName(number))}
	}
	d := Detail{Task: r.rowAt(index), Files: []File{}}
	d.ParamNames = each(r.table.params, func(p *param) string { return p.name })

	state := r.table.rows[index].state
	hasNotRun := state == waiting || state == skipped
	if r.isSweep() && hasNotRun && r.hasOut {
		return d, nil // any files belong to an earlier run
	}

	var err error
	if r.isSweep() && state == running {
		err = r.readRunning(ctx, &d, limit)
	} else {
		err = r.readSaved(&d, index, limit)
	}
	if err != nil {
		d.Problem = err.Error()
	}

	if r.started.InPlace && r.hasOut {
		d.MovedTo = r.info.Dir
	}
	dir, err := r.openTaskDir(number)
	if err == nil {
		defer dir.Close()
		d.Dir = filepath.Join(r.info.Out, r.taskDir(number))
		d.listFiles(dir)
	}
	return d, nil
}

// A missingError reports a task or a file that does not exist.
type missingError struct{ text string }

func (e *missingError) Error() string        { return e.text }
func (e *missingError) Is(target error) bool { return target == fs.ErrNotExist }

func (r *Run) taskDir(number int) string {
	if r.isSweep() {
		return tasks.Name(number)
	}
	return record.WorkerName(number)
}

// openOut opens the output directory, unless another run has taken its path.
func (r *Run) openOut() (*os.Root, error) {
	if !r.hasOut {
		return nil, &missingError{fmt.Sprintf("its output is gone: %s was removed, or now has the results of another run", r.info.Out)}
	}
	return record.OpenOutRoot(r.info.Out)
}

func (r *Run) openTaskDir(number int) (*os.Root, error) {
	out, err := r.openOut()
	if err != nil {
		return nil, err
	}
	defer out.Close()
	return disk.OpenDir(out, r.taskDir(number))
}

// readRunning fetches the output of a running task from its pilot.
func (r *Run) readRunning(ctx context.Context, d *Detail, limit int) error {
	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()
	for stream, output := range map[record.Stream]*Output{record.Stdout: &d.Stdout, record.Stderr: &d.Stderr} {
		tail, err := r.launcher.Tail(ctx, control.TailRequest{Task: d.Task.Task, Stream: stream})
		if err != nil {
			return fmt.Errorf("cannot get the output from %s: %w", d.Host, err)
		}
		if !tail.Running && r.lastLive.Task.Task == d.Task.Task { // it has just ended, and its results are in transit
			d.Stdout = r.lastLive.Stdout
			d.Stderr = r.lastLive.Stderr
			return nil
		}
		*output = outputOf(tail.Data, tail.Size, limit)
	}
	r.lastLive = *d
	return nil
}

// readSaved reads the output of a task from the output directory.
func (r *Run) readSaved(d *Detail, index, limit int) error {
	out, err := r.openOut()
	if err != nil {
		return err
	}
	out.Close()

	dir := r.taskDir(d.Task.Task)
	d.Stdout = r.readOutput(filepath.Join(dir, string(record.Stdout)), limit)
	d.Stderr = r.readOutput(filepath.Join(dir, string(record.Stderr)), limit)
	if !r.isSweep() {
		return nil
	}
	packed, err := r.packed.Output(index)
	if d.Stdout.Size == 0 {
		d.Stdout = outputOf(packed.Stdout, int64(len(packed.Stdout)), limit)
	}
	if d.Stderr.Size == 0 {
		d.Stderr = outputOf(packed.Stderr, int64(len(packed.Stderr)), limit)
	}
	return err
}

// readOutput returns the end of a file in the output directory. A file that cannot be read counts as empty.
func (r *Run) readOutput(name string, limit int) Output {
	out, err := r.openOut()
	if err != nil {
		return Output{}
	}
	defer out.Close()
	f, info, err := openRegular(out, name)
	if err != nil {
		return Output{}
	}
	defer f.Close()
	data := make([]byte, min(info.Size(), int64(limit)))
	n, _ := f.ReadAt(data, info.Size()-int64(len(data)))
	return outputOf(data[:n], info.Size(), limit)
}

// outputOf returns the last limit bytes of data, which is the end of a stream with the given size.
func outputOf(data []byte, size int64, limit int) Output {
	data = data[max(0, len(data)-limit):]
	return Output{Text: strings.ToValidUTF8(string(data), "\uFFFD"), Size: size, Skipped: max(0, size-int64(len(data)))}
}

// openRegular opens a regular file. It does not block on a named pipe, and follows no link out of dir.
func openRegular(dir *os.Root, name string) (*os.File, fs.FileInfo, error) {
	f, err := dir.OpenFile(name, disk.ReadFlags, 0)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("not a regular file")
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// listFiles lists the regular files in a task's directory, starting at the top. It reads at most maxFiles entries.
func (d *Detail) listFiles(root *os.Root) {
	left := maxFiles
	for dirs := []string{"."}; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		dir, err := root.OpenFile(dirs[0], disk.ReadFlags, 0)
		if err != nil {
			continue
		}

		entries, _ := dir.ReadDir(left)
		dir.Close()
		left -= len(entries)
		for _, entry := range entries {
			name := path.Join(dirs[0], entry.Name())
			info, err := root.Lstat(name)
			switch {
			case err != nil || name == string(record.Stdout) || name == string(record.Stderr): // the output streams are shown separately
			case info.IsDir():
				dirs = append(dirs, name)
			case info.Mode().IsRegular():
				d.Files = append(d.Files, File{Path: name, Size: info.Size()})
			}
		}
	}

	d.MoreFiles = left == 0
	slices.SortFunc(d.Files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
}

// OpenFile opens a file in the directory of a task. The names "stdout" and "stderr" also work for a task that
// has no directory. The error matches [fs.ErrNotExist] if there is no such regular file inside the directory.
func (r *Run) OpenFile(number int, name string) (io.ReadSeekCloser, error) {
	missing := &missingError{fmt.Sprintf("%s has no file %q", r.taskName(number), name)}
	index := r.table.index(number)
	if index < 0 || !r.hasOut {
		return nil, missing
	}

	if dir, err := r.openTaskDir(number); err == nil {
		defer dir.Close()
		if f, _, err := openRegular(dir, filepath.FromSlash(name)); err == nil {
			return f, nil
		}
	}

	if !r.isSweep() || (name != string(record.Stdout) && name != string(record.Stderr)) {
		return nil, missing
	}
	packed, err := r.packed.Output(index)
	if name == string(record.Stderr) {
		packed.Stdout = packed.Stderr
	}
	return memoryFile{bytes.NewReader(packed.Stdout)}, err
}

type memoryFile struct{ *bytes.Reader }

func (memoryFile) Close() error { return nil }
