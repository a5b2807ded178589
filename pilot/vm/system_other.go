//go:build !linux

package vm

import (
	"errors"
	"net"
	"os"
	"syscall"
)

var errUnsupported = errors.New("virtual machines need a Linux host")

func stubMain(string, string, []string) (int, error) { return 0, errUnsupported }
func signalGroup(int, syscall.Signal)                {}
func socketPair() (net.Conn, *os.File, error)        { return nil, nil, errUnsupported }
func createFIFO(string) (*os.File, error)            { return nil, errUnsupported }
func bindMount(string, string) error                 { return errUnsupported }
func makeReadOnly(string) error                      { return errUnsupported }
