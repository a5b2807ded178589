//go:build !unix

package channel

import (
	"errors"
	"os"
)

// Pair fails: this system has no socket that can be a standard input.
func Pair() (Conn, *os.File, error) {
	return nil, nil, errors.New("workers on this system cannot have one; name a site that runs Linux")
}
