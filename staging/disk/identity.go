package disk

import (
	"fmt"
	"os"
	"path/filepath"
)

// Identity returns a text by which processes of one user on two machines can tell that they share a directory and its
// parent. A network file system keeps the numbers of inodes, but not those of devices. The result is "" if it is unknown.
func Identity(dir string) string {
	text := fmt.Sprint(os.Getuid())
	for _, path := range []string{dir, filepath.Dir(dir)} {
		info, err := os.Stat(path)
		if err != nil {
			return ""
		}
		inode, _ := ChangeStamp(info)
		if inode == 0 {
			return ""
		}
		text += fmt.Sprint(":", inode)
	}
	return text
}
