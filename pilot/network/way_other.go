//go:build !linux || !(amd64 || arm64)

package network

import "errors"

func ways() []way            { return nil }
func wayMain([]string) error { return errors.ErrUnsupported }
func maxFiles() int          { return 0 }
