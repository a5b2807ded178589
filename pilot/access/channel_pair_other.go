//go:build !unix

package access

import (
	"errors"
	"os"
)

// ChannelPair returns an error, because a socket cannot be used as standard input on this system.
func ChannelPair() (ChannelConn, *os.File, error) {
	return nil, nil, errors.New("workers on this system cannot have one; name a site that runs Linux")
}
