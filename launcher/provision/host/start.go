package host

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// This file renders the small start of a pilot: a script for sh of a few KB that
// travels in a job of a queueing system, fetches the pilot's program from the hub of the
// site, and becomes it.
//
// Queueing systems bound what a job may bring: Slurm takes scripts of 4 MiB. The start
// does not grow with the pilot. It needs what every compute node has: sh, one tool that
// can ask by HTTP or open a connection (curl, wget, python3, perl, bash or nc), and one
// that knows SHA-256.
//
// The one rule: nobody can make a job run another program than the one that was meant,
// for the digest is in the script. How the hub gives its program is told in the package
// pilot.

//go:embed start.sh
var text string

// StartScript returns the script, without the few lines before it that differ from run to run.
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
