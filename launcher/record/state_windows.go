package record

import (
	"fmt"
	"os"
)

// checkPrivate reports whether dir is a directory. Directories in the user's
// profile are the user's alone by inheritance.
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
