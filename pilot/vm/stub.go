package vm

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// inputDrainTimeout is how long a stub waits for the last bytes that a command wrote to its standard input socket.
const inputDrainTimeout = 10 * time.Second

// stubMain runs argv in the guest whose [Machine] listens on socket, and returns its exit status. If a signal kills
// the command, this process dies of the same signal. Memory is the command's limit, as a decimal number of bytes.
func stubMain(socket, memory string, argv []string) (status int, err error) {
	ctx := context.Background()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwardedSignals()...)
	dir, err := os.Getwd()
	if err != nil {
		return 0, err
	}
	arguments := wire.Arguments{Args: argv, Env: os.Environ()}.Encode()
	details := &command{Size: int64(len(arguments)), Dir: []byte(dir), Umask: uint32(disk.ProcessUmask())}
	if details.Memory, err = strconv.ParseInt(memory, 10, 64); err != nil {
		return 0, err
	}
	if err := details.describeStdin(); err != nil {
		return 0, fmt.Errorf("examine standard input: %w", err)
	}
	conn, err := dialMachine(ctx, socket, request{Op: opRun, ID: os.Getpid(), Command: details})
	if err != nil {
		return 0, err
	}
	if _, err := conn.Write(arguments); err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			_ = wire.WriteValue(conn, event{Signal: int(s.(syscall.Signal))}) // the loop below reports a broken connection
		}
	}()
	drain := func() {}
	for started := false; ; {
		var ev event
		if err := wire.ReadValue(conn, 0, &ev); err != nil {
			return 0, fmt.Errorf("lost the connection to the guest: %w", err)
		}
		switch {
		case ev.Exited:
			drain()
			return exitAs(ev), nil
		case ev.Started && !started:
			started = true
			drain, err = forwardStdin(ctx, socket, details.Stdin)
		case len(ev.Stderr) > 0:
			_, err = os.Stderr.Write(ev.Stderr)
		default:
			_, err = os.Stdout.Write(ev.Stdout)
		}
		if err != nil {
			return 0, err
		}
	}
}

// describeStdin sets the kind of standard input to that of this process.
func (c *command) describeStdin() error {
	info, err := os.Stdin.Stat()
	if err != nil {
		return err
	}
	switch {
	case info.Mode().IsRegular():
		path, err := os.Readlink("/proc/self/fd/0")
		c.Stdin = stdinFile
		c.File = []byte(path)
		return err
	case info.Mode()&fs.ModeSocket != 0 && isListening(os.Stdin):
		c.Stdin = stdinListener
	case info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe) != 0:
		c.Stdin = stdinStream
	}
	return nil
}

// dialMachine opens a stream to the agent, through the [Machine] that listens on socket.
func dialMachine(ctx context.Context, socket string, r request) (*net.UnixConn, error) {
	conn, err := agent.DialUnix(ctx, socket)
	if err != nil {
		return nil, err
	}
	return conn, wire.WriteValue(conn, r)
}

// forwardStdin starts to connect the standard input of this process to that of the command. The function drain
// waits for the data that the command has written to its standard input.
func forwardStdin(ctx context.Context, socket string, kind stdinKind) (drain func(), err error) {
	dial := func() (*net.UnixConn, error) {
		conn, err := dialMachine(ctx, socket, request{Op: opInput, ID: os.Getpid()})
		if err == nil {
			_, err = readReply(conn)
		}
		return conn, err
	}
	switch kind {
	case stdinListener:
		l, err := net.FileListener(os.Stdin)
		if err != nil {
			return nil, err
		}
		go access.Serve(l, wire.MaxSlots, func(c net.Conn) {
			if to, err := dial(); err == nil {
				access.Join(ctx, c, to)
			}
		})
	case stdinStream:
		to, err := dial()
		if err != nil { // the command has already ended
			break
		}
		go func() {
			_, _ = io.Copy(to, os.Stdin) // an error means that the command no longer reads
			_ = to.CloseWrite()
		}()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = io.Copy(os.Stdin, to) // an error means that the other end no longer reads
		}()
		return func() {
			select {
			case <-ended:
			case <-time.After(inputDrainTimeout):
			}
		}, nil
	}
	return func() {}, nil
}

// exitAs returns the exit status of a command. If a signal killed the command, exitAs kills this process instead.
// It uses a shell for that, because the Go runtime handles many signals itself.
func exitAs(ev event) int {
	if ev.Signal < 1 || ev.Signal > 64 {
		return ev.Code
	}
	_ = syscall.Exec("/bin/sh", []string{"sh", "-c", "ulimit -c 0; kill -" + strconv.Itoa(ev.Signal) + " $$; exit 255"}, nil)
	return 128 + ev.Signal
}
