//go:build !linux

package disk

import "errors"

const hasSyncFS = false

func syncFS(string) error { return errors.ErrUnsupported }
