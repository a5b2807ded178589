package batchjob

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
)

// Expand replaces the placeholders in the name of an output file, as sbatch(1) lists them under
// "filename pattern". Value returns what stands for a letter, and gets the width that a number is
// to have. %% is a %; a % before anything else stays.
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

// fileName returns the name of an output file for a process of a step; the script's step is "batch".
func (j *Job) fileName(pattern, step string, process int) string {
	return Expand(pattern, func(letter byte, width int) string {
		n := 0
		switch letter {
		case 'x':
			return strings.ReplaceAll(j.Name, "/", "_")
		case 'N':
			return host()
		case 'u':
			return user()
		case 's':
			return step
		case 'j', 'J':
			n = j.number()
		case 'A':
			n = j.arrayNumber()
		case 'a':
			n = task()
		case 't':
			n = process
		}
		return fmt.Sprintf("%0*d", width, n)
	})
}

// scriptPath is the absolute path of the script.
func (j *Job) scriptPath() string {
	if filepath.IsAbs(j.Path) {
		return j.Path
	}
	return filepath.Join(j.SubmitDir, j.Path)
}

// maxHosts is how many names a list of hosts stands for at most.
const maxHosts = 1 << 16

var errHosts = errors.New("invalid list of hosts")

// expandHosts writes out a list such as a,node[01-03,7].
func expandHosts(list string) (hosts []string, err error) {
	for list != "" {
		end := strings.IndexAny(list+",", ",[")
		prefix, rest := list[:end], list[end:]
		if !strings.HasPrefix(rest, "[") {
			hosts, list = append(hosts, prefix), strings.TrimPrefix(rest, ",")
			continue
		}
		ranges, rest, closed := strings.Cut(rest[1:], "]")
		var suffix string
		suffix, list, _ = strings.Cut(rest, ",")
		for one := range strings.SplitSeq(ranges, ",") {
			from, to, isRange := strings.Cut(one, "-")
			if !isRange {
				to = from
			}
			first, err1 := strconv.ParseInt(from, 10, 32)
			last, err2 := strconv.ParseInt(to, 10, 32)
			if !closed || err1 != nil || err2 != nil || last < first || last-first+int64(len(hosts)) > maxHosts {
				return nil, errHosts
			}
			for n := first; n <= last; n++ {
				hosts = append(hosts, fmt.Sprintf("%s%0*d%s", prefix, len(from), n, suffix))
			}
		}
	}
	return hosts, nil
}
