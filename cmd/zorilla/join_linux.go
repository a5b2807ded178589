package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// restart executes this program again with other arguments, in the same process. If input is not empty, it
// becomes the standard input, and must fit in a pipe. restart returns only after an error.
func restart(args []string, input string) error {
	if input != "" {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = w.WriteString(input)
		if err := errors.Join(err, w.Close(), unix.Dup2(int(r.Fd()), 0)); err != nil {
			return err
		}
	}

	self, err := os.Executable()
	if err != nil {
		return err
	}
	return fmt.Errorf("execute %s: %w", self, unix.Exec(self, args, os.Environ()))
}
