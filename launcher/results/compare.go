package results

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Version is the output of one run of a task.
type Version struct {
	Dir    string       // the task's directory, which need not exist
	Packed sweep.Output // the stdout and stderr that count if Dir has no such files
}

// FirstDifference returns the path of the first file whose content differs between two versions, or "" if
// there is none. It compares stdout first, and ignores stderr, times and permissions. It follows no links.
// If it cannot read a file, it returns the file's path with the error.
func FirstDifference(a, b Version) (string, error) {
	inA, errA := a.list()
	inB, errB := b.list()
	if err := errors.Join(errA, errB); err != nil {
		return ".", err
	}

	names := slices.AppendSeq(slices.Collect(maps.Keys(inA)), maps.Keys(inB))
	slices.Sort(names)
	for _, name := range slices.Insert(slices.Compact(names), 0, "stdout") {
		typeA, okA := inA[name]
		typeB, okB := inB[name]
		if okA != okB || typeA != typeB {
			return name, nil
		}
		if same, err := sameContent(a, b, name, typeA); !same {
			return name, err
		}
	}
	return "", nil
}

// list returns the type of each file by its path. It always includes stdout, and never stderr.
func (v Version) list() (map[string]fs.FileMode, error) {
	types := map[string]fs.FileMode{"stdout": 0}
	if _, err := os.Lstat(v.Dir); errors.Is(err, fs.ErrNotExist) {
		return types, nil
	}

	err := filepath.WalkDir(v.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(v.Dir, path)
		if name != "." && name != "stderr" {
			types[name] = d.Type()
		}
		return err
	})
	return types, err
}

// open returns the content of a regular file, or the target of a link.
func (v Version) open(name string, mode fs.FileMode) (io.ReadCloser, error) {
	path := filepath.Join(v.Dir, name)
	if mode == fs.ModeSymlink {
		target, err := os.Readlink(path)
		return io.NopCloser(bytes.NewBufferString(target)), err
	}
	f, err := os.Open(path)
	if name == "stdout" && errors.Is(err, fs.ErrNotExist) {
		return io.NopCloser(bytes.NewReader(v.Packed.Stdout)), nil
	}
	return f, err
}

// sameContent compares a file that has the same type in both versions.
func sameContent(a, b Version, name string, mode fs.FileMode) (bool, error) {
	if mode.IsDir() {
		return true, nil
	}

	fileA, err := a.open(name, mode)
	if err != nil {
		return false, err
	}
	defer fileA.Close()
	fileB, err := b.open(name, mode)
	if err != nil {
		return false, err
	}
	defer fileB.Close()

	const blockSize = 64 << 10
	for {
		blockA, errA := io.ReadAll(io.LimitReader(fileA, blockSize))
		blockB, errB := io.ReadAll(io.LimitReader(fileB, blockSize))
		if err := errors.Join(errA, errB); err != nil || !bytes.Equal(blockA, blockB) {
			return false, err
		}
		if len(blockA) < blockSize {
			return true, nil
		}
	}
}

// Version returns the current result of a task.
func (d *Dir) Version(index int) (Version, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.packed == nil {
		d.packed = NewPacked(d.path)
	}
	packed, err := d.packed.Output(index)
	return Version{filepath.Join(d.path, tasks.Name(d.sweep.Number(index))), packed}, err
}

// SetAside moves the result of a task to SITE/task-N, replacing an older one, and returns that path. A
// pattern such as task-* does not match it there. The task's row must not refer to the result.
func (d *Dir) SetAside(index int, site string) (string, error) {
	v, err := d.Version(index)
	if err != nil {
		return "", err
	}

	name := filepath.Join(site, filepath.Base(v.Dir))
	to := filepath.Join(d.path, name)
	if err := errors.Join(d.umask.MkdirAll(disk.Paths{}, filepath.Dir(to), 0o777), disk.Remove(to)); err != nil {
		return "", err
	}

	err = os.Rename(v.Dir, to)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.umask.Mkdir(disk.Paths{}, to, 0o777)
	}
	if err != nil {
		return "", err
	}
	return name, WriteOutput(to, v.Packed, d.umask)
}

// WriteOutput writes the stdout and stderr of a task to new files in dir. It skips a file that exists,
// which means that the output was too long to be packed or has already been written.
func WriteOutput(dir string, o sweep.Output, umask disk.Umask) error {
	return errors.Join(createOutput(dir+"/stdout", o.Stdout, umask), createOutput(dir+"/stderr", o.Stderr, umask))
}

func createOutput(path string, data []byte, umask disk.Umask) error {
	f, err := umask.OpenFile(disk.Paths{}, path, disk.CreateFlags, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if len(data) > 0 {
		_, err = f.Write(data)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
