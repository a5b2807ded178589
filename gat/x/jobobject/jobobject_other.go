//go:build !windows

package jobobject

import "os/exec"

// A Job is empty on this system.
type Job struct{}

// Start calls cmd.Start.
func Start(cmd *exec.Cmd) (Job, error) { return Job{}, cmd.Start() }

// Close does nothing on this system.
func (Job) Close() error { return nil }
