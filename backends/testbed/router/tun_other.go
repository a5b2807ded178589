//go:build !linux

package router

import (
	"errors"
	"os"
)

// Cards exist on Linux only.
type Cards struct{ Close func() }

// OpenCards fails.
func OpenCards([]*os.File, func(*os.File, func() error) error) (*Cards, error) {
	return nil, errors.ErrUnsupported
}

// Start fails.
func (*Cards) Start(*Router) error { return errors.ErrUnsupported }

// RealTime fails.
func (*Cards) RealTime() error { return errors.ErrUnsupported }
