// Package jobobject ties processes to the life of their parent on Windows.
//
// Each command runs in a job object of its own, which also contains all of its descendants. Windows kills them when
// the job is closed, which happens at the latest when this process exits or is killed.
//
// On other systems the functions only start the command, so that callers need no build constraints.
package jobobject

import "os/exec"

// Run is like cmd.Run, but the command's descendants do not outlive it.
func Run(cmd *exec.Cmd) error {
	job, err := Start(cmd)
	if err != nil {
		return err
	}
	defer job.Close()
	return cmd.Wait()
}
