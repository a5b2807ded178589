package openssh

import (
	"errors"
	"os"
	"os/exec"
)

// These functions let the package compile on Windows, where [Backend.Open] fails before it needs them.

func detach(*exec.Cmd)  {}
func killAll(*exec.Cmd) {}

func (m *mux) pass(...*os.File) error { return errors.ErrUnsupported }
