package sites

import (
	"fmt"
	"os"
	"path/filepath"
)

// This file tells whether what lies somewhere may be followed without having been
// named: settings and source that are found in the directory a command is typed in run
// programs as the user, and others may have put them there.
//
// The rule is that of git, and a little more: a file is trusted when it and its directory
// belong to the user or to root, and nobody else may write them. The members of a group that
// is the user's alone are nobody else. What the user names is trusted, whoever owns it.

// CheckOwnership returns why a file may have been put there, or changed, by somebody else; nil when
// it was not. Symbolic links are followed, and what they lead to is held to the same rule.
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
		if why := foreign(file); why != "" {
			return fmt.Errorf("%s %s", p, why)
		}
		dir, err := os.Stat(filepath.Dir(p))
		if err != nil {
			return err
		}
		if why := foreign(dir); why != "" {
			return fmt.Errorf("its directory %s %s", filepath.Dir(p), why)
		}
	}
	return nil
}
