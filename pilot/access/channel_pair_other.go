//go:build !unix

package access

import (
	"errors"
	"os"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// ChannelPair returns an error, because a socket cannot be used as standard input on this system.
func ChannelPair() (ChannelConn, *os.File, error) {
	return nil, nil, hint.Errorf(errors.New("channels to workers are not supported on this operating system"), "add --site with a site that runs Linux")
}
