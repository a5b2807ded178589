package main

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/term"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/terminal"
	"github.com/zorilla-grid/zorilla/launcher"
)

// setStdin says what the workers read as standard input: the file that the user names, "-"
// for our own, else a regular file that our own comes from. What closes a file that was
// opened for it is returned. A pipe has to be named: a program started from a script has
// some pipe or other, which may never end.
func setStdin(j *launcher.Job, name string) (io.Closer, error) {
	nothing := io.NopCloser(nil)
	if name != "" && name != "-" {
		if info, err := os.Stat(name); err != nil || info.Mode().IsRegular() {
			return nothing, err // it is in the job already
		}
		f, err := os.Open(name) // such as a pipe of a shell's <(...)
		if err != nil {
			return nothing, fmt.Errorf("--stdin: %w", err)
		}
		j.Stdin, j.StdinFrom = "", f
		return f, nil
	}
	j.Stdin = ""
	info, err := os.Stdin.Stat()
	switch {
	case name == "-" && (err != nil || term.IsTerminal(int(os.Stdin.Fd()))):
		return nothing, fmt.Errorf("--stdin -: there is nothing to read; write COMMAND | zorilla run --stdin - ..., or zorilla run ... < FILE")
	case name == "-", err == nil && info.Mode().IsRegular() && info.Size() > 0:
		j.StdinFrom = os.Stdin
	}
	return nothing, nil
}

// stdinIgnored reports whether somebody pipes something into this program that the workers
// are not given.
func stdinIgnored(j launcher.Job) bool {
	if j.Stdin != "" || j.StdinFrom != nil {
		return false
	}
	info, err := os.Stdin.Stat()
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 && terminal.Unread(os.Stdin)
}
