//go:build !unix

package install

import "os"

// openNoFollow is the flag by which a file is not opened through a link.
const openNoFollow = 0

// lockFile does nothing where files cannot be locked portably.
func lockFile(*os.File, bool) (bool, error) { return true, nil }
