package results

import (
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
		f, err := os.CreateTemp(s.dir, ".spill-")
		if err != nil {
			return 0, err
		}
		if err := os.Remove(f.Name()); err != nil { // Windows cannot remove an open file
			return 0, errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
		s.file = f
	}
	return s.file.WriteAt(p, offset)
}

func (s *spillFile) close() {
	s.file.Close() // closing a nil file is harmless
}
