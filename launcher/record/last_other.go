//go:build !windows

package record

import "errors"

func makeJunction(target, name string) error { return errors.ErrUnsupported }
