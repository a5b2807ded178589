//go:build !linux

package router

import (
	"errors"
	"os"
)

// Devices is implemented only on Linux.
type Devices struct{ Close func() }

// OpenDevices returns [errors.ErrUnsupported].
func OpenDevices([]*os.File, func(*os.File, func() error) error) (*Devices, error) {
	return nil, errors.ErrUnsupported
}

// Start returns [errors.ErrUnsupported].
func (*Devices) Start(*Router) error { return errors.ErrUnsupported }

// RealTime returns [errors.ErrUnsupported].
func (*Devices) RealTime() error { return errors.ErrUnsupported }
