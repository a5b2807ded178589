package batchjob

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A jobDir is the directory that [Allocation.Install] creates. The processes of a job share all their state through
// it: the control pipe, the locks on cores and GPUs, and the requests to the pilot.
type jobDir string

// Files in the directory of a job.
const (
	binName     = "bin"
	tempName    = "tmp"
	jobName     = "job.json"
	startName   = "start.bash"
	hostsName   = "hosts"    // the host name of each process, one per line
	slotsName   = "pe_hosts" // the hosts in Grid Engine's format
	gpusName    = "gpus"
	controlName = "control"  // a named pipe
	requeueName = "requeued" // exists if the script has requested a requeue
	refusedName = "refused"  // one quoted error message per line, for each refused command
	submitName  = "submit"   // exists if the script has tried to submit a job
	profileName = "profile"  // non-empty while start.bash reads the user's profile
	tasksName   = "tasks"    // directory with a locked file for each process of srun
)

func (d jobDir) file(name string) string { return filepath.Join(string(d), name) }

func (d jobDir) command(name string) string { return filepath.Join(string(d), binName, name) }

// update writes a file unless it already has the content, as it does for all but the first task of a worker. Overwriting a
// file makes ext4 and XFS write it to the disk at once.
func (d jobDir) update(name string, content []byte) error {
	old, err := os.ReadFile(d.file(name))
	if err == nil && bytes.Equal(old, content) {
		return nil
	}
	return os.WriteFile(d.file(name), content, 0o600)
}

// pathWithCommands returns this process's PATH with the directory of zorilla's scheduler commands, such as
// srun, first.
func (d jobDir) pathWithCommands() string {
	bin := d.file(binName)
	rest := slices.DeleteFunc(filepath.SplitList(os.Getenv("PATH")), func(dir string) bool { return dir == bin })
	return strings.Join(append([]string{bin}, rest...), string(os.PathListSeparator))
}

// recordRefusal appends a message to the list of refused commands, unless the list is full.
func (d jobDir) recordRefusal(message string) {
	f, err := os.OpenFile(d.file(refusedName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() < maxRefusedSize {
		fmt.Fprintf(f, "%q\n", message) // quote the message, because one with a hint has several lines
	}
}
