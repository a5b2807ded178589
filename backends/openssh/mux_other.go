//go:build !unix

package openssh

import (
	"errors"
	"os"
)

// canMultiplex is true if this system's ssh lets several processes use one connection.
const canMultiplex = false

func (m *mux) pass(...*os.File) error { return errors.ErrUnsupported }
