package host

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

//go:embed start.sh
var text string

// StartScript returns the start script, without the first lines, which differ between runs.
//
// The script travels in a job, fetches the pilot binary from a hub and executes it. Schedulers limit
// the size of a job script (Slurm to 4 MiB), so the job cannot carry the binary itself. The script needs
// only sh, a tool for SHA-256, and one of curl, wget, python3, perl, bash and nc. It contains the
// binary's digest, so nobody can make the job run a different program.
func StartScript() string { return strings.TrimPrefix(text, "\n") }

// Files in the directory of a start.
const (
	StartName = "start" // itself, which the job runs as "./start"; gone when the program runs
	Brought   = "pilot" // the program, whole from its first moment
)

// ExitNoProgram is the exit status of a start that did not get the program from any hub
// in time: EX_UNAVAILABLE of sysexits(3).
const ExitNoProgram = 69

// A Program says what a start fetches, and where.
type Program struct {
	Hubs   []string      // HOST:PORT, tried in order; none: somebody makes the file [Brought] in its directory
	Name   string        // by which a hub gives it; letters and digits
	Digest string        // SHA-256 of the program, hexadecimal
	Wait   time.Duration // for a hub that gives it: as long as a pilot waits for one to call
}

// File returns the start as a file of a job. Its arguments are the program's.
func (p Program) File() gat.JobFile {
	head := fmt.Sprintf("#!/bin/sh\nzorilla_hubs='%s' zorilla_name='%s' zorilla_lease=%d\nzorilla_digest=%s\n",
		strings.Join(p.Hubs, " "), p.Name, int(p.Wait.Seconds()), p.Digest)
	return gat.JobFile{Name: StartName, Mode: 0o700, Data: []byte(head + text)}
}
