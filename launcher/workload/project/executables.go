package project

import (
	"io/fs"
	"os"
	"path/filepath"
)

// maxExecutables limits the result of [Project.Executables]. On some file systems every file is executable.
const maxExecutables = 1000

// Executables returns the local paths of the executable files that are sent, other than source files. The list
// includes those at or below the paths of the additional inputs. It is incomplete for a project that is too large.
func (p *Project) Executables(inputs []string) []string {
	p.Contents, _ = p.scanner.scanOnce() // [Project.Scan] reports the error

	examined := 0
	for _, input := range inputs {
		filepath.WalkDir(Real(input), func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // staging reports unreadable files
			examined++
			if err != nil || examined > maxExamined {
				return fs.SkipAll
			}
			if info, err := d.Info(); err == nil {
				p.Contents.recordExecutable(file, info)
			}
			return nil
		})
	}
	return p.Contents.executables
}

// recordExecutable records a file that is sent, if it may be a compiled program.
func (c *Contents) recordExecutable(file string, info fs.FileInfo) {
	if isExecutable(info) && len(c.executables) < maxExecutables && !IsSource(info.Name()) {
		c.executables = append(c.executables, file)
	}
}

// IsExecutable reports whether a path leads to a file that can be started as a program.
func IsExecutable(file string) bool {
	info, err := os.Stat(file)
	return err == nil && isExecutable(info)
}

func isExecutable(info fs.FileInfo) bool { return info.Mode().IsRegular() && info.Mode()&0o111 != 0 }
