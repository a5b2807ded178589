package tasks

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
)

// Flags holds the values of the flags that define a sweep.
type Flags struct {
	Array         []string // --array
	Each          []string // --each
	Table         string   // --table
	Grid          []string // --grid
	MaxConcurrent int      // -j

	// MayMatchNothing allows patterns without matches. The sweep may then have no tasks.
	MayMatchNothing bool
}

// Lists returns the names that [Parse] passes to Files.Read.
func (f Flags) Lists() (names []string) {
	if f.Table != "" {
		names = append(names, f.Table)
	}
	for _, text := range f.Each {
		if name, isFile := strings.CutPrefix(text, "@"); isFile || text == "-" {
			names = append(names, name)
		}
	}
	for _, text := range f.Grid {
		_, values, _ := strings.Cut(text, "=")
		if name, isFile := strings.CutPrefix(values, "@"); isFile {
			names = append(names, name)
		}
	}
	return names
}

// Any reports whether the flags request a sweep.
func (f Flags) Any() bool { return len(f.Array)+len(f.Each)+len(f.Table)+len(f.Grid) > 0 }

// Files provides the file access that [Parse] needs for lists and globs, and the rules for reading them.
type Files struct {
	Read func(name string) ([]byte, error)      // reads a file; "-" means standard input
	Glob func(pattern string) ([]string, error) // returns the matching paths, in order

	Reading
}

// earlierValues returns the values that a parameter has in f.Earlier.
func (f Files) earlierValues(name string) []string {
	if f.Earlier == nil {
		return nil
	}
	for _, p := range f.Earlier.Params {
		if p.Name == name {
			return p.Values
		}
	}
	return nil
}

// Parse builds a sweep from the flags. Any error is a usage error.
func Parse(w Flags, files Files) (*Sweep, error) {
	s := &Sweep{MaxConcurrent: w.MaxConcurrent}

	if len(w.Array) > 0 {
		if len(w.Each)+len(w.Table) > 0 {
			return nil, hint.Errorf(errors.New("--array cannot be combined with --each or --table"), "replace it with --grid n=1-10, and use {n} in the command")
		}
		for _, text := range w.Array {
			if err := s.array(text); err != nil {
				return nil, fmt.Errorf("--array %w", err)
			}
		}
		if len(w.Grid) == 0 {
			return s, nil
		}
		s.numbersToParam()
	}

	if w.Table != "" {
		var err error
		if s.Params, err = readSheet(w.Table, files); err != nil {
			return nil, err
		}
	}

	var names []string
	var lists []list
	if len(w.Each) > 0 {
		var all list
		for _, text := range w.Each {
			l, err := each(text, files, w.MayMatchNothing)
			if err != nil {
				return nil, fmt.Errorf("--each %w", err)
			}
			all = append(all, l...)
		}
		names = append(names, "")
		lists = append(lists, all)
	}

	for _, text := range w.Grid {
		name, l, err := grid(text, files)
		if err != nil {
			return nil, fmt.Errorf("--grid %w", err)
		}
		if name == eachColumn && len(w.Each) > 0 {
			return nil, hint.Errorf(fmt.Errorf("--grid %s: the name is reserved for the --each column of tasks.csv", name), "choose another parameter name")
		}
		if name == arrayColumn && len(w.Array) > 0 {
			return nil, hint.Errorf(fmt.Errorf("--grid %s: the name is reserved for the --array column of tasks.csv", name), "choose another parameter name")
		}
		if slices.Contains(s.Columns(), name) {
			return nil, hint.Errorf(fmt.Errorf("--grid %s: %s has a column of that name", name, w.Table), "choose another parameter name")
		}
		if slices.Contains(names, name) {
			return nil, hint.Errorf(fmt.Errorf("--grid %s is given twice", name), "list all values in one flag: --grid %s=1,2,3", name)
		}
		names = append(names, name)
		lists = append(lists, l)
	}

	n := big.NewInt(int64(max(1, s.Count())))
	for _, l := range lists {
		n.Mul(n, l.count())
	}
	if err := checkTaskCount(n); err != nil {
		return nil, err
	}

	for i, l := range lists {
		if err := l.checkOverlap(); err != nil {
			return nil, fmt.Errorf("--grid %s: %w", names[i], err)
		}
		isListed := slices.ContainsFunc(l, func(one item) bool { return one.lines != nil })
		s.Params = append(s.Params, Param{Name: names[i], Values: l.valuesLike(files.earlierValues(names[i])), Listed: isListed})
	}
	return s, nil
}

// checkTaskCount returns an error if n exceeds maxTasks.
func checkTaskCount(n *big.Int) error {
	if n.Cmp(big.NewInt(maxTasks)) > 0 {
		return fmt.Errorf("the sweep would have %v tasks, but the limit is %d", n, maxTasks)
	}
	return nil
}

// array parses ranges of numbers, optionally followed by % and the number of tasks that may run at once.
func (s *Sweep) array(text string) error {
	ranges, limit, ok := strings.Cut(text, "%")
	if ok {
		n, err := strconv.Atoi(limit)
		if err != nil || n < 1 {
			return fmt.Errorf("%s: the number of concurrent tasks after %% must be at least 1", text)
		}
		if s.MaxConcurrent == 0 || n < s.MaxConcurrent {
			s.MaxConcurrent = n
		}
	}

	var spans []span
	n := big.NewInt(int64(len(s.Numbers)))
	for part := range strings.SplitSeq(ranges, ",") {
		part = strings.TrimSpace(part)
		one, isRange, err := parseSpan(part)
		if !isRange {
			number, bad := strconv.ParseInt(part, 10, 64)
			if bad != nil {
				return fmt.Errorf("%q: expected numbers and ranges, such as 1-1000, 0-99:3,200 or 1-100%%10%s", text, emptyHint(text))
			}
			one = span{first: number, last: number, step: 1, width: paddedWidth(part)}
		}
		switch {
		case err != nil:
			return err
		case one.decimals > 0 || one.first < 0 || one.last > maxNumber:
			return fmt.Errorf("%s: task numbers must be integers from 0 to %d", part, maxNumber)
		}
		spans = append(spans, one)
		n.Add(n, new(big.Int).SetUint64(one.count()))
	}

	if err := checkTaskCount(n); err != nil {
		return fmt.Errorf("%s: %w", text, err)
	}

	var seen map[int]bool // nil if no number can be repeated
	if len(s.Numbers) > 0 || len(spans) > 1 {
		seen = make(map[int]bool, n.Int64())
	}
	for _, n := range s.Numbers {
		seen[n] = true
	}

	s.Numbers = slices.Grow(s.Numbers, int(n.Int64())-len(s.Numbers))
	for _, one := range spans {
		for n := int(one.first); n <= int(one.last); n += int(one.step) {
			if seen[n] { // as in batch schedulers, a repeated number is one task
				continue
			}
			if seen != nil {
				seen[n] = true
			}
			s.Numbers = append(s.Numbers, n)
			s.pad(one.width)
		}
	}
	return nil
}

// numbersToParam makes the numbers of --array the first parameter. In a grid they repeat, so they cannot identify tasks.
func (s *Sweep) numbersToParam() {
	values := make([]string, len(s.Numbers))
	for i := range values {
		values[i] = s.paddedNumber(i)
	}
	s.Params = []Param{{Name: arrayColumn, Values: values, Array: true}}
	s.Numbers = nil
	s.Widths = nil
}

// pad records how many digits the newest number was written with; 0 means no leading zeros.
func (s *Sweep) pad(width int) {
	previous := 0
	if n := len(s.Widths); n > 0 {
		previous = s.Widths[n-1].Digits
	}
	if width != previous {
		s.Widths = append(s.Widths, Width{From: len(s.Numbers) - 1, Digits: width})
	}
}

// each returns the values of one --each flag: a glob, a list in a file, or a list on standard input.
func each(text string, files Files, mayMatchNothing bool) (list, error) {
	switch name, isFile := strings.CutPrefix(text, "@"); {
	case text == "":
		return nil, errors.New("has an empty value" + emptyHint(text))
	case text == "-", isFile:
		if text == "-" {
			name = text
		}
		return readLines(name, "", files)
	}

	found, err := files.Glob(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", text, err)
	}
	if len(found) == 0 && !mayMatchNothing {
		return nil, hint.Errorf(fmt.Errorf("'%s' matches no files", text), "for values that are not files, use --each @FILE or --grid NAME=VALUES")
	}

	var l list
	for _, f := range found {
		l = append(l, item{text: f})
	}
	return l, nil
}

// gridName matches a valid parameter name.
var gridName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// grid parses NAME=VALUES.
func grid(text string, files Files) (string, list, error) {
	name, values, ok := strings.Cut(text, "=")
	switch {
	case text == "" || !ok || name == "":
		return "", nil, fmt.Errorf("%s: expected NAME=VALUES, such as lr=1e-3,1e-4 or seed=1-10%s", quoted.Path(text), emptyHint(text))
	case !gridName.MatchString(name):
		return "", nil, fmt.Errorf("%q: a parameter name consists of letters, digits and _, and does not start with a digit", name)
	case slices.Contains(columns, name):
		return "", nil, hint.Errorf(fmt.Errorf("%s: the name is reserved for a column of tasks.csv", name), "choose another parameter name")
	case values == "":
		return "", nil, fmt.Errorf("%s= has no values%s", name, emptyHint(""))
	}

	var l list
	var err error
	if file, ok := strings.CutPrefix(values, "@"); ok {
		l, err = readLines(file, name, files)
	} else {
		l, err = parseList(values)
	}
	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", name, err)
	}
	return name, l, nil
}

// emptyHint returns a suffix for an error message, with a hint about the usual cause of an empty value. It
// returns "" if text is not empty.
func emptyHint(text string) string {
	if text == "" {
		return hint.Add("", "check whether a shell variable in your command is empty")
	}
	return ""
}

// Ranges formats task numbers in the syntax of --array.
func Ranges(numbers []int) string {
	numbers = slices.Compact(slices.Sorted(slices.Values(numbers)))
	var parts []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}

		part := strconv.Itoa(numbers[0])
		if n > 1 {
			part += "-" + strconv.Itoa(numbers[n-1])
		}
		parts = append(parts, part)
		numbers = numbers[n:]
	}
	return strings.Join(parts, ",")
}
