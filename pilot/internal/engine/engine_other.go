//go:build !linux

package engine

import (
	"context"
	"errors"
)

// Installed returns false, because containers require Linux.
func Installed([]string) bool { return false }

// Open returns an error, because containers require Linux.
func Open(context.Context, Config, []string) (*Engine, error) {
	return nil, errors.New("container images require Linux")
}

// Close does nothing on this system.
func (e *Engine) Close() error { return nil }

// Main returns a failure status, because containers require Linux.
func Main([]string) int { return 2 }
