//go:build unix

package batchjob

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"
)

// Requests that commands such as scancel send through the control pipe. Each is one line with the request
// and a signal number.
const (
	orderCancel  = "cancel"
	orderRequeue = "requeue"
	orderShell   = "shell" // signal the script's own process
	orderTasks   = "tasks" // signal the processes of srun
	orderAll     = "all"
)

type order struct {
	kind   string
	signal syscall.Signal
}

// listen creates the control pipe and returns the orders that this package's commands write to it.
func (d jobDir) listen() (<-chan order, error) {
	path := d.file(controlName)
	if err := syscall.Mkfifo(path, 0o600); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("create the control pipe %s: %w", path, err)
	}
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}

	orders := make(chan order)
	go func() {
		for {
			var o order
			if _, err := fmt.Fscanln(pipe, &o.kind, &o.signal); err != nil {
				return
			}
			orders <- o
		}
	}()
	return orders, nil
}

// order sends a request, such as cancel, and a signal number through the control pipe to the process that
// runs the script.
func (d jobDir) order(order string, signal syscall.Signal) error {
	pipe, err := os.OpenFile(d.file(controlName), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer pipe.Close()
	_, err = fmt.Fprintln(pipe, order, int(signal))
	return err
}

// end orders the job to terminate and waits to be killed, so that the script does not continue in the
// meantime.
func (d jobDir) end(order string) error {
	if err := d.order(order, syscall.SIGTERM); err != nil {
		return err
	}
	time.Sleep(killWait) //nolint:forbidigo // the signal ends this process first
	return nil
}
