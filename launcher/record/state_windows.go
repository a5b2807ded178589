package record

import (
	"fmt"
	"os"
)

// checkPrivate returns an error unless dir is a directory. Directories in the user's profile inherit
// permissions that make them private.
func checkPrivate(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s: not a directory", dir)
	}
	return nil
}
