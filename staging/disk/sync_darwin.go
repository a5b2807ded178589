package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// systemFlusher avoids [os.File.Sync] for each file. That method uses F_FULLFSYNC, which takes 5 to 20 ms.
func systemFlusher() flusher {
	return flusher{file: fsync, drive: (*os.File).Sync}
}

func fsync(f *os.File) error {
	if err := unix.Fsync(int(f.Fd())); err != nil {
		return &os.PathError{Op: "fsync", Path: f.Name(), Err: err}
	}
	return nil
}
