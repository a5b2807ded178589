package results

import (
	"crypto/rand"
	"errors"
	"os"
)

// A spillFile implements [tasks.SpillFile] with a file that is created by the first write. The file has no
// name, so a killed launcher leaves nothing behind. It is in the output directory, because the directory for
// temporary files is often in memory.
type spillFile struct {
	dir string
	readAhead
}

func (s *spillFile) WriteAt(p []byte, offset int64) (int, error) {
	if s.file == nil {
		f, err := createNameless(s.dir)
		if err != nil {
			return 0, err
		}
		s.file = f
	}
	return s.file.WriteAt(p, offset)
}

func (s *spillFile) close() {
	s.file.Close() // closing a nil file is harmless
}

// createNameless creates a file in dir and removes its name. Windows can remove an open file only if it was
// opened through an [os.Root].
func createNameless(dir string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	name := ".spill-" + rand.Text()
	f, err := root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := root.Remove(name); err != nil {
		return nil, errors.Join(err, f.Close(), root.Remove(name))
	}
	return f, nil
}
