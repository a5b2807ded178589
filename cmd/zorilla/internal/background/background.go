// Package background starts this program again, in a process that outlives the command and its terminal.
//
// The command calls [Start], and the new process calls [Connect]. Until that process no longer needs the user, it
// can send events and prompts to the command, and the command can ask it to stop. Its last message is a reply,
// from [Parent.Detach] if it continues, or from [Parent.Finish] if it exits.
//
// The two processes talk over a socket. Standard input may hold data for the workers, and a process cannot inherit
// further files on Windows.
package background

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// socketVariable is the environment variable that gives the background process the path of the command's socket.
const socketVariable = "ZORILLA_BACKGROUND_SOCKET"

// timeout limits how long either process waits for the other to connect, to disconnect or to exit.
const timeout = time.Minute

// ErrNoReply is returned by [Start] if the background process does not send its reply.
var ErrNoReply = errors.New("the background process exited or did not answer")

// A Command describes a background process. Its standard output is discarded.
type Command struct {
	Args          []string // the command line, including the name of the program
	Stdin, Stderr *os.File // nil means the null device

	// Follower receives the events and prompts of the process, and can ask it to stop.
	Follower control.Follower
}

// A lastMessage is the result of the stream between the two processes.
type lastMessage[Reply any] struct {
	Reply    Reply
	Detached bool // the background process continues
}

// Start starts a background process, and returns its reply or the error that it has passed to [Parent.Finish].
// Unless the process has detached, Start also waits for it to exit. If ctx ends first, the process is killed.
func Start[Reply any](ctx context.Context, state *record.State, c Command) (reply Reply, err error) {
	dir, err := state.TempDir()
	if err != nil {
		return reply, err
	}
	defer disk.Remove(dir) //nolint:errcheck // a leftover socket does no harm

	socket := filepath.Join(dir, record.ControlSocket)
	listener, err := control.Listen(socket)
	if err != nil {
		return reply, err
	}
	closeListener := sync.OnceFunc(func() { _ = listener.Close() })
	defer closeListener()

	cmd, err := spawn(c, socket)
	if err != nil {
		return reply, err
	}
	kill := func() { _ = cmd.Process.Kill() } // it may have exited already
	defer context.AfterFunc(ctx, kill)()

	exited := make(chan error, 1)
	go func() { // nothing waits for this goroutine if the process detaches
		exited <- cmd.Wait()
		closeListener()
	}()

	var last lastMessage[Reply]
	timer := time.AfterFunc(timeout, closeListener)
	conn, err := listener.Accept()
	timer.Stop()
	if err == nil {
		last, err = control.FollowPipe[lastMessage[Reply]](conn, conn, c.Follower)
	}
	if last.Detached {
		return last.Reply, nil
	}

	if conn == nil {
		kill()
	}
	var exitErr error
	select {
	case exitErr = <-exited:
	case <-time.After(timeout):
	}

	if _, replied := errors.AsType[*control.Error](err); err != nil && !replied {
		err = fmt.Errorf("%w: %w", ErrNoReply, cmp.Or(exitErr, err))
	}
	return last.Reply, err
}

// spawn starts this program without a terminal.
func spawn(c Command, socket string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	cmd := &exec.Cmd{
		Path:        self,
		Args:        c.Args,
		Env:         append(os.Environ(), socketVariable+"="+socket),
		SysProcAttr: Attributes(),
	}
	if c.Stdin != nil {
		cmd.Stdin = c.Stdin
	}
	if c.Stderr != nil {
		cmd.Stderr = c.Stderr
	}
	return cmd, cmd.Start()
}
