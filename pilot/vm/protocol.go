package vm

import (
	"errors"
	"io"
	"net"
	"strings"
	"time"
	"unicode"

	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The agent and the host are the same binary, so the protocol has no version. The agent first writes a [hello].
// The rest of the connection carries multiplexed streams. Each stream begins with a [request].

// replyTimeout is how long the host waits for the VM's next message. An emulated VM can be very slow.
const replyTimeout = 5 * time.Minute

// hello is the agent's first message.
type hello struct {
	Env      []byte // the VM's login environment, as [wire.Arguments]
	Platform string // see [install.Platform]
}

// An operation is the purpose of a stream.
type operation uint8

const (
	opRun     operation = iota + 1 // run a command; the protocol of package command follows
	opInput                        // connect the stream to the standard input of the command ID
	opFind                         // look up the program Path in the search path Target
	opPush                         // receive changes to the tree Path
	opPull                         // send all changes to the tree Path
	opLive                         // send the changes to the files in Path that match Live, but not Checkpoint
	opSave                         // send the changes to the files in Path that match Checkpoint, if they are complete
	opClear                        // make Path an empty directory
	opBind                         // mount Path at Target
	opProtect                      // make Path read-only
	opPorts                        // list the ports on which the VM listens
	opDial                         // connect the stream to the address Path
	opListen                       // listen at the address Path, and open an opDial stream for each connection
)

// A request begins a stream. The receiver sends a [reply], except for a transfer of files and for opRun.
type request struct {
	Op   operation
	Path string `cbor:",omitempty"`
	// Target is the second operand. For a transfer of a single file, it is the file's name in the directory Path.
	Target string `cbor:",omitempty"`

	Live       []string `cbor:",omitempty"`
	Checkpoint []string `cbor:",omitempty"`

	ID  int        `cbor:",omitempty"` // identifies a command: the process ID of its stub
	Run runOptions `cbor:",omitzero"`
}

// runOptions are the properties of a command that only a VM needs.
type runOptions struct {
	Memory int64 // limit in bytes; 0 means no limit
	Stdin  stdinKind
	File   []byte // the path of the standard input, for stdinFile
}

// A stdinKind is the type of a command's standard input.
type stdinKind uint8

const (
	stdinNull     stdinKind = iota
	stdinFile               // a file in a mirrored tree
	stdinStream             // a pipe or a connected socket, for which the stub opens one opInput stream
	stdinListener           // a listening socket; the stub opens an opInput stream for each connection
)

// A reply is the result of a request.
type reply struct {
	Error string `cbor:",omitempty"`
	Path  string `cbor:",omitempty"`
	Ports []port `cbor:",omitempty"`
}

// answer sends r, or err if that is not nil. It returns an error if it has not sent r.
func answer(w io.Writer, r reply, err error) error {
	if err != nil {
		r = reply{Error: wire.Text(err.Error())}
	}
	return errors.Join(err, wire.WriteValue(w, r))
}

// A remoteError is an error that the other end of a stream has reported.
type remoteError string

func (e remoteError) Error() string { return printable(wire.Text(string(e))) }

// readReply reads a reply. It returns the reply's error as a [remoteError].
func readReply(r io.Reader) (reply, error) {
	var got reply
	if err := wire.ReadValue(r, 0, &got); err != nil {
		return got, err
	}
	if got.Error != "" {
		return got, remoteError(got.Error)
	}
	return got, nil
}

// printable removes the characters that could control the user's terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return -1
	}, text)
}

// networkOf returns the network of an address of opDial or opListen.
func networkOf(address string) string {
	if strings.HasPrefix(address, "/") {
		return "unix"
	}
	return "tcp"
}

// A halfCloser gives a stream the method with which other connections close their sending direction.
type halfCloser struct{ *mux.Stream }

func (h halfCloser) CloseWrite() error { return h.EndWrite() }

// A timedConn fails if a single read or write takes longer than replyTimeout.
type timedConn struct{ net.Conn }

func (c timedConn) Read(p []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(replyTimeout)) // fails only if the connection is closed
	return c.Conn.Read(p)
}

func (c timedConn) Write(p []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(replyTimeout)) // fails only if the connection is closed
	return c.Conn.Write(p)
}
