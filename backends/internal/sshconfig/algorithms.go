package sshconfig

import "strings"

// Allows reports whether a keyword with a list of algorithms, such as "ciphers", allows an algorithm. The argument usual
// says whether ssh allows it by default. That matters only without ssh, which resolves the prefixes +, - and ^ itself.
func (h Host) Allows(keyword, algorithm string, usual bool) bool {
	list := h.Value(keyword)
	if list == "" {
		return usual
	}

	listed := matchesList(algorithm, strings.Split(strings.TrimLeft(list, "+-^"), ","))
	switch list[0] {
	case '+', '^':
		return usual || listed
	case '-':
		return usual && !listed
	}
	return listed
}
