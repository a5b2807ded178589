package results

import (
	"errors"
	"io/fs"
	"os"

	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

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
