//go:build !linux

package vm

import (
	"errors"
	"net"
	"os"
	"syscall"
)

var errUnsupported = errors.New("virtual machines need a Linux host")

func forwardedSignals() []os.Signal           { return nil }
func signalGroup(int, syscall.Signal)         {}
func socketPair() (net.Conn, *os.File, error) { return nil, nil, errUnsupported }
func isListening(*os.File) bool               { return false }
func createFIFO(string) (*os.File, error)     { return nil, errUnsupported }
func bindMount(string, string) error          { return errUnsupported }
func makeReadOnly(string) error               { return errUnsupported }
