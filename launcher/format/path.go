package format

import "path/filepath"

// PathIn returns the path of a file that the user has named in directory dir. An empty dir is the
// current directory. The result is not cleaned, because a final slash or dot has a meaning and ".."
// may follow a symbolic link.
func PathIn(dir, name string) string {
	if dir == "" || name == "" || filepath.IsAbs(name) {
		return name
	}
	return dir + string(filepath.Separator) + name
}
