package sites

import (
	"fmt"
	"os"
	"path/filepath"
)

// CheckOwnership returns an error if another user may have created or changed a file. Callers use it
// for files that they find in the current directory and that can run programs as the user. A file that
// the user names explicitly needs no check.
//
// The rule is a stricter form of git's. The file and its directory must belong to the user or to root,
// and nobody else may write to them. A group whose only member is the user does not count as somebody
// else. The same rule applies to the target of a symbolic link. On Windows, only the owners are checked.
func CheckOwnership(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, p := range []string{path, real} {
		file, err := os.Lstat(p)
		if err != nil {
			return err
		}
		if why := untrustedReason(p, file); why != "" {
			return fmt.Errorf("%s %s", p, why)
		}

		dir, err := os.Stat(filepath.Dir(p))
		if err != nil {
			return err
		}
		if why := untrustedReason(filepath.Dir(p), dir); why != "" {
			return fmt.Errorf("the directory %s %s", filepath.Dir(p), why)
		}
	}
	return nil
}
