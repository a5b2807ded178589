// Package hostlist expands ranges in host names, in the notation of Slurm and pdsh.
package hostlist

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// ExpandList applies [Expand] to each pattern of a comma-separated list, such as "a,n[01-03,7]".
// The limit applies to the whole list.
func ExpandList(list string, limit int) ([]string, error) {
	var hosts []string
	for list != "" {
		var pattern string
		pattern, list = cutPattern(list)
		more, err := Expand(pattern, limit-len(hosts))
		if err != nil {
			return nil, err
		}
		hosts = append(hosts, more...)
	}
	return hosts, nil
}

// cutPattern splits list at the first comma outside brackets.
func cutPattern(list string) (pattern, rest string) {
	inBrackets := false
	for i, c := range list {
		switch {
		case c == '[' || c == ']':
			inBrackets = c == '['
		case c == ',' && !inBrackets:
			return list[:i], list[i+1:]
		}
	}
	return list, ""
}

// Expand returns the names that a pattern such as "n[01-16]" or "r[1-2]n[1,3,5-8]" stands for.
// Numbers are padded to the width of the first number of their range. Brackets around an IPv6
// address, as in "[fe80::7]:22", are part of the name. Ranges that stand for more than limit names
// are an error.
func Expand(pattern string, limit int) ([]string, error) {
	head, rest, opened := strings.Cut(pattern, "[")
	ranges, tail, closed := strings.Cut(rest, "]")
	switch {
	case !opened || (closed && strings.Contains(ranges, ":")):
		return []string{pattern}, nil
	case !closed:
		return nil, hint.Errorf(fmt.Errorf(`host pattern %q has "[" without "]"`, pattern), `write a range such as "n[1-16]"`)
	case strings.Count(tail, "[") > 3:
		return nil, fmt.Errorf("host pattern %q has more than four ranges", pattern)
	}

	tooMany := fmt.Errorf("host pattern %q expands to more than %d hosts", pattern, limit)
	var hosts []string
	for item := range strings.SplitSeq(ranges, ",") {
		first, last, width, err := parseRange(item)
		if err != nil {
			return nil, hint.Errorf(fmt.Errorf("host pattern %q: %w", pattern, err), `write a range such as "n[1-16]" or "n[01,03,07-12]"`)
		}
		if last-first >= limit {
			return nil, tooMany
		}

		for n := first; n <= last; n++ {
			more, err := Expand(fmt.Sprintf("%s%0*d%s", head, width, n, tail), limit-len(hosts))
			if err != nil {
				return nil, err
			}
			if len(hosts)+len(more) > limit {
				return nil, tooMany
			}
			hosts = append(hosts, more...)
		}
	}
	return hosts, nil
}

func parseRange(s string) (first, last, width int, err error) {
	a, b, isRange := strings.Cut(s, "-")
	if !isRange {
		b = a
	}
	if first, err = parseIndex(a); err != nil {
		return 0, 0, 0, err
	}
	if last, err = parseIndex(b); err != nil {
		return 0, 0, 0, err
	}
	if last < first {
		return 0, 0, 0, fmt.Errorf("the range %q ends before it starts", s)
	}
	return first, last, len(a), nil
}

func parseIndex(s string) (int, error) {
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil || len(s) > 9 {
		return 0, fmt.Errorf("%q is not a number", s)
	}
	return int(n), nil
}
