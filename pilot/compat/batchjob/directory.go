package batchjob

// This file is the pilot's side of a job's directory, in which the script can change everything. The rest of the
// package runs inside the job.

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

//go:embed start.bash
var startText string

// Install creates the job's directory dir, which the caller removes after the worker has ended. program is
// a path with which other processes can execute this binary. Install returns the program to start, with
// the script's command as its arguments, and an environment variable (K=V) that this program needs.
func (alloc *Allocation) Install(dir, program string) (starter, variable string, err error) {
	if len(commands) == 0 {
		return "", "", hint.Errorf(errors.New("job scripts are not supported on this operating system"), "run on a Linux host with --site ssh://HOST")
	}
	alloc.dir = jobDir(dir)
	alloc.Temp = cmp.Or(alloc.Temp, alloc.dir.file(tempName))
	if err := alloc.fillDir(program); err != nil {
		return "", "", fmt.Errorf("install the scheduler commands for the job script: %w", err)
	}
	return alloc.dir.command(jobCommand), dirVariable + "=" + dir, nil
}

func (alloc *Allocation) fillDir(program string) error {
	if err := os.MkdirAll(string(alloc.dir), 0o700); err != nil { //nolint:forbidigo // the parents are the pilot's
		return err
	}
	root, err := disk.OpenRoot(string(alloc.dir))
	if err != nil {
		return err
	}
	defer root.Close()

	text, err := json.Marshal(alloc)
	start := strings.Replace(startText, "@FUNCTIONS@", loginenv.Functions, 1)
	err = cmp.Or(err,
		root.Mkdir(binName, 0o700),
		root.Mkdir(tasksName, 0o700),
		root.Mkdir(tempName, 0o700),
		disk.ReplaceFile(root, jobName, text, 0o600),
		disk.ReplaceFile(root, startName, []byte(start), 0o600))
	for name := range commands {
		err = cmp.Or(err, root.Symlink(program, filepath.Join(binName, name)))
	}
	return err
}

// remove removes a file from the job's directory, and reports whether it did.
func (d jobDir) remove(name string) bool {
	root, err := disk.OpenRoot(string(d))
	if err != nil {
		return false
	}
	defer root.Close()
	return root.Remove(name) == nil
}

// Requeued reports whether the script that has just ended asked to be restarted, as with "scontrol
// requeue". It returns true only once per request. It returns false if alloc is nil.
func (alloc *Allocation) Requeued() bool { return alloc != nil && alloc.dir.remove(requeueName) }

// TriedToSubmit reports whether the script that has just ended tried to submit another job. It returns true only once
// for that script, and false if alloc is nil.
func (alloc *Allocation) TriedToSubmit() bool { return alloc != nil && alloc.dir.remove(submitName) }

// Refusals returns a warning for each scheduler command, such as sbatch, that zorilla refused to run for
// the script that has just ended. It returns at most maxRefusals warnings, and clears the list. It returns
// nil if alloc is nil.
func (alloc *Allocation) Refusals() (warnings []string) {
	if alloc == nil {
		return nil
	}

	text, err := disk.ReadSmallFile(string(alloc.dir), refusedName)
	if err != nil {
		return nil
	}
	alloc.dir.remove(refusedName)

	for line := range strings.Lines(string(text)) {
		message, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			continue
		}
		line = wire.Text("refused: " + message)
		if len(warnings) < maxRefusals && !slices.Contains(warnings, line) {
			warnings = append(warnings, line)
		}
	}
	return warnings
}
