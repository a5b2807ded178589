package process

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The limits for the pauses of a [pacedPipe].
const (
	smallRead  = 1 << 10 // bytes; less than the buffer of any program that buffers its output
	smallReads = 16      // the number of consecutive small reads after which pauses begin
	readPause  = time.Millisecond
)

// A pacedPipe is the read end of a worker's output pipe. It lets many small writes collect in the pipe, because waking the
// reader costs the writer more than the write itself. Only one goroutine may read; the other methods are safe for
// concurrent use.
type pacedPipe struct {
	small int // the number of consecutive small reads; belongs to the reader

	mu            sync.Mutex // held during a pause
	fd            int        // only the reader replaces fd and file
	file          *os.File
	isClosed      bool
	isInterrupted bool
}

// newPacedPipe takes ownership of a descriptor in non-blocking mode.
func newPacedPipe(fd int) *pacedPipe {
	return &pacedPipe{fd: fd, file: os.NewFile(uintptr(fd), "output")}
}

// Read implements [io.Reader].
func (p *pacedPipe) Read(buf []byte) (int, error) {
	limit := smallRead
	if p.small >= smallReads {
		p.pause()
		limit = p.capacity() / 2 // a faster writer could fill the pipe during a pause
	}

	n, err := p.file.Read(buf)
	p.small++
	if n >= min(limit, len(buf)) {
		p.small = 0
	}
	return n, err
}

// capacity returns the bytes that the pipe holds, up to pipeMin. It holds fewer if the user's quota for pipes is exhausted.
func (p *pacedPipe) capacity() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed {
		return 0
	}
	size, _ := unix.FcntlInt(uintptr(p.fd), unix.F_GETPIPE_SZ, 0) // a failure only ends the pauses
	return min(size, pipeMin)
}

// pause sleeps while the pipe has a descriptor that the runtime's poller does not know. Each write would otherwise wake
// a thread, even if no goroutine waits for the pipe.
func (p *pacedPipe) pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed || p.isInterrupted {
		return
	}
	fd, err := unix.FcntlInt(uintptr(p.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil { // reading without pauses is only slower
		return
	}

	p.file.Close()
	time.Sleep(readPause) //nolint:forbidigo // the pause waits for nothing, and only lets writes collect
	p.fd = fd
	p.file = os.NewFile(uintptr(fd), "output")
}

// interrupt makes the current read and all later ones fail with [os.ErrDeadlineExceeded].
func (p *pacedPipe) interrupt() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isInterrupted = true
	p.file.SetReadDeadline(time.Now())
}

// SyscallConn implements [syscall.Conn]. The result is valid until the next pause, and then acts like a closed file.
func (p *pacedPipe) SyscallConn() (syscall.RawConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.file.SyscallConn()
}

// Close closes the pipe, and interrupts a read.
func (p *pacedPipe) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isClosed = true
	return p.file.Close()
}
