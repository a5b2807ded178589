package store_test

import (
	"bytes"
	"cmp"
	"errors"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/zeebo/blake3"
	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// failing calls do on a thread on which one system call always fails with errno.
func failing(t *testing.T, call uint32, errno unix.Errno, do func() error) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: call, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(errno)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	var refused unix.Errno
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		_, _, refused = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&unix.SockFprog{Len: 4, Filter: &filter[0]})))
		done <- do()
	}()
	err := <-done
	if refused != 0 {
		t.Skipf("seccomp is not available: %v", refused)
	}
	return err
}

// A write fails after 60% of a file is stored. The failed chunk still counts as missing, and the rest of
// the file can be stored later.
func TestPutResumesAfterDiskError(t *testing.T) {
	for name, c := range map[string]struct {
		call  uint32
		errno unix.Errno
	}{
		"full":      {unix.SYS_PWRITE64, unix.ENOSPC},
		"quota":     {unix.SYS_PWRITE64, unix.EDQUOT},
		"NFS quota": {unix.SYS_CLOSE, unix.EDQUOT},
		"read-only": {unix.SYS_OPENAT, unix.EROFS},
	} {
		dir := t.TempDir()
		job := wire.JobID{1}
		file := &wire.File{Size: 5 * store.SmallFile}
		s, err := store.Open(dir, 0)
		if err != nil {
			t.Fatal(err)
		}
		data := func(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, store.SmallFile) }
		for i := range 5 {
			file.Chunks = append(file.Chunks, wire.Chunk{Digest: blake3.Sum256(data(i)), Size: store.SmallFile})
		}
		put := func(i int) error { return s.Put(job, file.Chunks[i].Digest, data(i)) }
		lacks := func(want int, before ...error) {
			if missing, err := s.Expect(t.Context(), job, file, false); len(missing) != want || cmp.Or(append(before, err)...) != nil {
				t.Fatalf("%s: %d chunks are missing, want %d; errors %v, %v", name, len(missing), want, before, err)
			}
		}
		lacks(5)
		lacks(2, put(0), put(1), put(2))
		err = failing(t, c.call, c.errno, func() error { return put(3) })
		if !errors.Is(err, c.errno) || errors.Is(err, disk.ErrFull) != (c.errno != unix.EROFS) || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: got %v, want the system error with the store's directory, and ErrFull only for lack of space", name, err)
		}
		lacks(2)
		lacks(0, put(3), put(4))
	}
}
