// Package command runs a command at the other end of a connection. It is the one protocol with which a pilot starts
// a program in a container engine or a virtual machine, and with which "zorilla shell" and mpirun start one in a
// worker.
//
//	[Client.Run]                                    [Serve]
//	  ── request: arguments, variables, directory ──▶
//	  ── input, signals, sizes of the terminal ─────▶
//	  ◀─ started, output, acknowledged input ────────
//	  ◀─ exit ───────────────────────────────────────
//
// The client then closes the connection. If it does so earlier, the server stops the command.
//
// The caller supplies the connection, and may first exchange its own messages on it. It also supplies the function
// that starts a process; see [Starter]. A [Stub] is a client that stands in for its command on the host.
//
// Neither end trusts the other: every message has a limited size, and the client checks the exit. The server does not
// authenticate its client.
package command

import (
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Request describes the command to run. Its strings need not be UTF-8. The server's [Starter] defines what an empty
// field means.
type Request struct {
	Argv, Env []string
	Dir       string
	Umask     disk.Umask
	Terminal  *TerminalSize // nil to use no terminal
	// FindDiscarded asks for [Exit.Discarded].
	FindDiscarded bool
}

// TerminalSize is the size of a terminal in characters.
type TerminalSize struct{ Rows, Columns uint16 }

// An Exit describes how a command has ended.
type Exit struct {
	Code   uint8 `cbor:",omitempty"`
	Signal uint8 `cbor:",omitempty"` // the signal that killed the command, or 0
	Usage  Usage `cbor:",omitzero"`  // zero unless the server measures it
	// Discarded lists the files that the command has left in a temporary root directory, as a report of package
	// discarded.
	Discarded []byte `cbor:",omitempty"`
}

// Usage holds the measurements of a command, as in [process.Exit].
type Usage struct {
	Memory     int64
	OverMemory bool
	CPU        time.Duration
}

// ExitOf returns the exit of a process that has ended.
func ExitOf(status syscall.WaitStatus) Exit {
	if status.Signaled() {
		return Exit{Signal: uint8(status.Signal())}
	}
	return Exit{Code: uint8(status.ExitStatus())}
}

// Status returns the exit status as a shell reports it: 128+n after signal n.
func (e Exit) Status() int {
	if e.Signal != 0 {
		return 128 + int(e.Signal)
	}
	return int(e.Code)
}

const (
	// maxArguments limits the encoded arguments and variables, in bytes. Linux accepts at most 6 MiB.
	maxArguments = 8 << 20
	// maxData limits the bytes of input, output or discarded files in one frame.
	maxData = 32 << 10
	// window is the maximum number of unacknowledged input frames. The server can buffer that many, so it
	// never stops reading, and a signal reaches even a command that does not read its input.
	window = 16
	// maxSignal is the highest number of a signal.
	maxSignal = 64
	// maxCPU limits the CPU time of a command, so that sums cannot overflow.
	maxCPU = 10 * wire.MaxTime
)

// A header is the first message of a client. The encoded [wire.Arguments] follow it, because they may exceed the
// size of a message.
type header struct {
	Size          uint32 // bytes of the arguments
	Dir           []byte
	Umask         disk.Umask
	Terminal      *TerminalSize
	FindDiscarded bool
}

func writeRequest(w io.Writer, r Request) error {
	arguments := wire.Arguments{Args: r.Argv, Env: r.Env}.Encode()
	h := header{
		Size:          uint32(len(arguments)),
		Dir:           []byte(r.Dir),
		Umask:         r.Umask,
		Terminal:      r.Terminal,
		FindDiscarded: r.FindDiscarded,
	}
	if err := wire.WriteValue(w, h); err != nil {
		return err
	}
	_, err := w.Write(arguments)
	return err
}

func readRequest(r io.Reader) (Request, error) {
	var h header
	if err := wire.ReadValue(r, maxData, &h); err != nil {
		return Request{}, err
	}
	if h.Size > maxArguments {
		return Request{}, fmt.Errorf("%w: %d bytes of arguments", wire.ErrInvalid, h.Size)
	}

	encoded := make([]byte, h.Size)
	if _, err := io.ReadFull(r, encoded); err != nil {
		return Request{}, err
	}
	arguments, err := wire.DecodeArguments(encoded)
	return Request{
		Argv:          arguments.Args,
		Env:           arguments.Env,
		Dir:           string(h.Dir),
		Umask:         h.Umask,
		Terminal:      h.Terminal,
		FindDiscarded: h.FindDiscarded,
	}, err
}

// A frame is a message in either direction after the request.
type frame struct {
	// Fields that the client sends.
	Stdin  []byte        `cbor:"1,keyasint,omitempty"`
	EOF    bool          `cbor:"2,keyasint,omitempty"`
	Signal uint8         `cbor:"3,keyasint,omitempty"`
	Resize *TerminalSize `cbor:"4,keyasint,omitempty"`

	// Fields that the server sends.
	Stdout  []byte `cbor:"5,keyasint,omitempty"`
	Stderr  []byte `cbor:"6,keyasint,omitempty"`
	Taken   bool   `cbor:"7,keyasint,omitempty"` // acknowledges one frame of input
	Exit    *Exit  `cbor:"8,keyasint,omitempty"`
	Started bool   `cbor:"9,keyasint,omitempty"`
}

// readFrame reads a frame, and checks its numbers.
func readFrame(r io.Reader) (f frame, err error) {
	if err := wire.ReadValue(r, 2*maxData, &f); err != nil {
		return frame{}, err
	}
	if f.Signal > maxSignal || (f.Exit != nil && f.Exit.Signal > maxSignal) {
		return frame{}, fmt.Errorf("%w: unknown signal", wire.ErrInvalid)
	}

	if f.Exit != nil {
		u := &f.Exit.Usage
		u.Memory = min(max(u.Memory, 0), wire.MaxBytes)
		u.CPU = min(max(u.CPU, 0), maxCPU)
	}
	return f, nil
}

// A sender writes frames for several goroutines.
type sender struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *sender) send(f frame) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return wire.WriteValue(s.w, &f)
}
