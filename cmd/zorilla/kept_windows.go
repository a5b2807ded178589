package main

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// replaceProcess runs program with the console of this process, and returns its exit status as an error.
func replaceProcess(program string, args []string, run string) error {
	// The console sends its signals to both processes.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGTERM)

	cmd := &exec.Cmd{Path: program, Args: args, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return statusOf(exit.ExitCode())
	}
	if err != nil {
		return keptFailed(program, []string{run}, err)
	}
	return nil
}
