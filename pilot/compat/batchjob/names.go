package batchjob

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

// Expand replaces the placeholders in the name of an output file, which sbatch(1) lists under "filename
// pattern". It calls value with each placeholder's letter and the requested width of a number. %% becomes
// %, and a % before any other character is left unchanged.
func Expand(pattern string, value func(letter byte, width int) string) string {
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(pattern, "%")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		letter := strings.TrimLeft(rest, "0123456789")
		if letter == "" || !strings.Contains("AaJjNnstux", letter[:1]) {
			b.WriteByte('%')
			pattern = strings.TrimPrefix(rest, "%")
			continue
		}
		width, _ := strconv.Atoi(rest[:len(rest)-len(letter)])
		b.WriteString(value(letter[0], min(width, 10)))
		pattern = letter[1:]
	}
}

// fileName returns the name of an output file for one process of a step. The step of the script itself is
// "batch".
func (alloc *Allocation) fileName(pattern, step string, process int) string {
	return Expand(pattern, func(letter byte, width int) string {
		n := 0
		switch letter {
		case 'x':
			return strings.ReplaceAll(alloc.Name, "/", "_")
		case 'N':
			return host()
		case 'u':
			return user()
		case 's':
			return step
		case 'j', 'J':
			n = alloc.number() // tasks on different hosts cannot share a file
			if strings.Contains(pattern, "%a") {
				n = alloc.schedulerNumber()
			}
		case 'A':
			n = alloc.arrayNumber()
		case 'a':
			n = task()
		case 't':
			n = process
		}

		return fmt.Sprintf("%0*d", width, n)
	})
}

// scriptPath is the absolute path of the script.
func (alloc *Allocation) scriptPath() string {
	if filepath.IsAbs(alloc.Path) {
		return alloc.Path
	}
	return filepath.Join(alloc.SubmitDir, alloc.Path)
}

// maxHosts limits the number of names that a host list may stand for.
const maxHosts = 1 << 16
