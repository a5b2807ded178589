//go:build !linux

package main

import "errors"

// restart is not reached, because a guest needs Linux.
func restart([]string, string) error { return errors.ErrUnsupported }
