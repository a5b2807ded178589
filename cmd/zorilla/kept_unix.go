//go:build unix

package main

import (
	"os"
	"syscall"
)

// replaceProcess executes program in this process, which keeps its terminal and its signals. It returns only after an
// error.
func replaceProcess(program string, args []string, run string) error {
	return keptFailed(program, []string{run}, syscall.Exec(program, args, os.Environ()))
}
