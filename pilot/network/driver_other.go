//go:build !linux || !(amd64 || arm64)

package network

import "errors"

func drivers() []driver                { return nil }
func driverMain([]string) error        { return errors.ErrUnsupported }
func startSupervisor() (string, error) { return "", errors.ErrUnsupported }
func maxFiles() int                    { return 0 }
