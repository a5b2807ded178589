package host

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

var (
	//go:embed download.sh
	downloadText string
	//go:embed start.sh
	startText string
)

// StartScript returns the start script, without the first lines, which differ between runs.
//
// The script is submitted with a batch job. It downloads the pilot binary from a hub and executes it.
// Schedulers limit the size of a job script (Slurm to 4 MiB), so the job cannot contain the binary itself.
// The script needs only sh, a tool for SHA-256, and one of curl, wget, python3, perl, bash and nc. It
// contains the binary's digest, so an attacker cannot make the job run a different program.
func StartScript() string { return downloadText + "\n" + startText }

// Names of files in the start script's directory.
const (
	StartName   = "start" // the start script, which the batch job runs as "./start"; removed before the pilot runs
	BootName    = "boot"  // the pilot's startup settings
	ProgramName = "pilot" // the pilot binary; the file appears atomically
)

// ExitNoProgram is the exit status of a start script that could not fetch the pilot binary from any hub in
// time. It is EX_UNAVAILABLE of sysexits(3).
const ExitNoProgram = 69

// minDeliveryWait is the shortest time that a start script without a hub waits for the binary. The launcher
// delivers it only after a poll has shown that the job runs, and polls can be a minute apart.
const minDeliveryWait = 2 * time.Minute

// A Program describes the binary that a start script fetches, and where it is served.
type Program struct {
	Hubs   []string      // addresses of hubs as HOST:PORT, tried in order; if empty, the script waits for the file [ProgramName]
	Name   string        // URL path under which a hub serves the binary; letters, digits and slashes
	Digest string        // SHA-256 of the program, hexadecimal
	Wait   time.Duration // how long the script tries to reach a hub; a pilot waits equally long

	// If BootFile is set, the script first copies that file of BootDir to [BootName]. It exits with [ExitGone] if it cannot.
	BootDir  Dir
	BootFile string
}

// File returns the start script as a file of a job. The script passes its arguments to the program.
func (p Program) File() gat.JobFile {
	if len(p.Hubs) == 0 {
		p.Wait = max(p.Wait, minDeliveryWait)
	}
	head := fmt.Sprintf("#!/bin/sh\nzorilla_hubs='%s' zorilla_name='%s' zorilla_lease=%d\nzorilla_digest=%s\n",
		strings.Join(p.Hubs, " "), p.Name, int(p.Wait.Seconds()), p.Digest)
	if p.BootFile != "" {
		read := shellquote.Join(ReadScript.argv(p.BootDir, p.BootFile, strconv.Itoa(boot.MaxSize)))
		head += fmt.Sprintf("(umask 077; %s >%s) || exit %d\n", read, BootName, ExitGone)
	}
	return gat.JobFile{Name: StartName, Mode: 0o700, Data: []byte(head + "\n" + StartScript())}
}
