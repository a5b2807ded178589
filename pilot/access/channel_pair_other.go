//go:build !unix

package access

import (
	"errors"
	"os"
)

// ChannelPair fails: this system has no socket that can be a standard input.
func ChannelPair() (ChannelConn, *os.File, error) {
	return nil, nil, errors.New("workers on this system cannot have one; name a site that runs Linux")
}
