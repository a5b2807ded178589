//go:build !linux

package router

import (
	"errors"
	"os"
)

// Cards is implemented only on Linux.
type Cards struct{ Close func() }

// OpenCards returns [errors.ErrUnsupported].
func OpenCards([]*os.File, func(*os.File, func() error) error) (*Cards, error) {
	return nil, errors.ErrUnsupported
}

// Start returns [errors.ErrUnsupported].
func (*Cards) Start(*Router) error { return errors.ErrUnsupported }

// RealTime returns [errors.ErrUnsupported].
func (*Cards) RealTime() error { return errors.ErrUnsupported }
