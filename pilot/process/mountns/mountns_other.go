//go:build !linux

package mountns

import (
	"context"
	"errors"
	"os/exec"
)

var errSystem = errors.New("that needs Linux")

// Wrap makes the command fail.
func Wrap(cmd *exec.Cmd, _ ...Bind) { cmd.Err = errSystem }

// Check says that there are no namespaces here.
func Check(context.Context, ...Bind) error { return errSystem }

// Link makes no link.
func Link(Bind) (remove func(), err error) { return nil, errSystem }

// Main fails.
func Main([]string) int { return 1 }
