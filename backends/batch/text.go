package batch

import "strings"

// lines splits text into lines and trims the white space around each.
func lines(text string) []string {
	all := strings.Split(text, "\n")
	for i, line := range all {
		all[i] = strings.TrimSpace(line)
	}
	return all
}

func cutPrefix(line, prefix string) (string, bool) {
	rest, ok := strings.CutPrefix(line, prefix)
	return strings.TrimSpace(rest), ok
}

// ParseNode parses a section of a probe's output that has a node's cores, MiB of memory and GPUs. Numbers
// that are missing or malformed are 0.
func ParseNode(section []string) Node {
	fields := strings.Fields(strings.Join(section, " "))
	if len(fields) != 3 {
		return Node{}
	}
	cores, _ := Number(fields[0])
	mib, _ := Number(fields[1])
	gpus, _ := Number(fields[2])
	return Node{Cores: cores, Memory: int64(mib) << 20, GPUs: gpus}
}
