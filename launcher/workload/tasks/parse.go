package tasks

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// Wanted holds the values of the flags that define a sweep.
type Wanted struct {
	Array []string // --array
	Each  []string // --each
	Grid  []string // --grid
	Most  int      // -j
}

// Any reports whether the flags request a sweep.
func (w Wanted) Any() bool { return len(w.Array)+len(w.Each)+len(w.Grid) > 0 }

// Files provides the file access that [Parse] needs for lists and globs.
type Files struct {
	Read func(name string) ([]byte, error)      // reads a file; "-" means standard input
	Glob func(pattern string) ([]string, error) // returns the matching paths, in order
}

// Parse builds a sweep from the flags. Any error is a usage error.
func Parse(w Wanted, files Files) (*Sweep, error) {
	s := &Sweep{Most: w.Most}
	if len(w.Array) > 0 {
		if len(w.Each)+len(w.Grid) > 0 {
			return nil, errors.New("--array counts tasks by itself; beside --each or --grid write --grid n=1-10 and {n}")
		}
		for _, text := range w.Array {
			if err := s.array(text); err != nil {
				return nil, fmt.Errorf("--array %w", err)
			}
		}
		return s, nil
	}
	var names []string
	var lists []list
	if len(w.Each) > 0 {
		var all list
		for _, text := range w.Each {
			l, err := each(text, files)
			if err != nil {
				return nil, fmt.Errorf("--each %w", err)
			}
			all = append(all, l...)
		}
		names, lists = append(names, ""), append(lists, all)
	}
	for _, text := range w.Grid {
		name, l, err := grid(text, files)
		if err != nil {
			return nil, fmt.Errorf("--grid %w", err)
		}
		if name == eachColumn && len(w.Each) > 0 {
			return nil, fmt.Errorf("--grid %s: tasks.csv has a column of that name for --each; take another name", name)
		}
		if slices.Contains(names, name) {
			return nil, fmt.Errorf("--grid %s is there twice; write all its values after one: %s=1,2,3", name, name)
		}
		names, lists = append(names, name), append(lists, l)
	}
	n := big.NewInt(1)
	for _, l := range lists {
		n.Mul(n, l.count())
	}
	if err := bounded(n); err != nil {
		return nil, err
	}
	for i, l := range lists {
		if err := l.checkOverlap(); err != nil {
			return nil, fmt.Errorf("--grid %s: %w", names[i], err)
		}
		s.Params = append(s.Params, Param{names[i], l.values()})
	}
	return s, nil
}

// bounded returns an error if n exceeds maxTasks.
func bounded(n *big.Int) error {
	if n.Cmp(big.NewInt(maxTasks)) > 0 {
		return fmt.Errorf("that makes %v tasks; a sweep has at most %d", n, maxTasks)
	}
	return nil
}

// array parses ranges of numbers, optionally followed by % and the number of tasks that may run at once.
func (s *Sweep) array(text string) error {
	ranges, most, ok := strings.Cut(text, "%")
	if ok {
		n, err := strconv.Atoi(most)
		if err != nil || n < 1 {
			return fmt.Errorf("%s: after the %% comes how many tasks run at once, 1 or more", text)
		}
		if s.Most == 0 || n < s.Most {
			s.Most = n
		}
	}
	var spans []span
	n := big.NewInt(int64(len(s.Numbers)))
	for part := range strings.SplitSeq(ranges, ",") {
		part = strings.TrimSpace(part)
		one, is, err := parseSpan(part)
		if !is {
			number, bad := strconv.ParseInt(part, 10, 64)
			if bad != nil {
				return fmt.Errorf("%q: want numbers and ranges, such as 1-1000, 0-99:3,200 or 1-100%%10%s", text, emptyHint(text))
			}
			one = span{first: number, last: number, step: 1, width: paddedWidth(part)}
		}
		switch {
		case err != nil:
			return err
		case one.decimals > 0 || one.first < 0 || one.last > maxNumber:
			return fmt.Errorf("%s: want whole numbers from 0 to %d", part, maxNumber)
		}
		spans = append(spans, one)
		n.Add(n, new(big.Int).SetUint64(one.count()))
	}
	if err := bounded(n); err != nil {
		return fmt.Errorf("%s: %w", text, err)
	}
	seen := make(map[int]bool, n.Int64())
	for _, n := range s.Numbers {
		seen[n] = true
	}
	for _, one := range spans {
		for n := int(one.first); n <= int(one.last); n += int(one.step) {
			if !seen[n] { // as in batch schedulers, a repeated number is one task
				seen[n] = true
				s.Numbers = append(s.Numbers, n)
				s.pad(one.width)
			}
		}
	}
	return nil
}

// pad records how many digits the newest number was written with; 0 means no leading zeros.
func (s *Sweep) pad(width int) {
	last := len(s.Widths) - 1
	if last < 0 && width > 0 || last >= 0 && s.Widths[last].Digits != width {
		s.Widths = append(s.Widths, Width{From: len(s.Numbers) - 1, Digits: width})
	}
}

// each returns the values of one --each flag: a glob, a list in a file, or a list on standard input.
func each(text string, files Files) (list, error) {
	switch name, isFile := strings.CutPrefix(text, "@"); {
	case text == "":
		return nil, errors.New("has an empty value" + emptyHint(text))
	case text == "-", isFile:
		if text == "-" {
			name = text
		}
		return read(name, files)
	}
	found, err := files.Glob(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", text, err)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("'%s' matches nothing here; values that are no files come from a list: --each @FILE, or --grid NAME=VALUES", text)
	}
	var l list
	for _, f := range found {
		l = append(l, item{text: f})
	}
	return l, nil
}

func read(name string, files Files) (list, error) {
	if name == "" {
		return nil, errors.New("@: the name of the file is missing")
	}
	data, err := files.Read(name)
	if err != nil {
		return nil, err
	}
	if name == "-" {
		name = "what is piped in"
	}
	return lines(name, data)
}

// gridName matches a valid parameter name.
var gridName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// grid parses NAME=VALUES.
func grid(text string, files Files) (string, list, error) {
	name, values, ok := strings.Cut(text, "=")
	switch {
	case text == "" || !ok || name == "":
		return "", nil, fmt.Errorf("%q: want NAME=VALUES, such as lr=1e-3,1e-4 or seed=1-10%s", text, emptyHint(text))
	case !gridName.MatchString(name):
		return "", nil, fmt.Errorf("%q: a name has letters, digits and _, and does not begin with a digit", name)
	case slices.Contains(columns, name):
		return "", nil, fmt.Errorf("%s: tasks.csv has a column of that name; take another name", name)
	case values == "":
		return "", nil, fmt.Errorf("%s= has no values%s", name, emptyHint(""))
	}
	var l list
	var err error
	if file, ok := strings.CutPrefix(values, "@"); ok {
		l, err = read(file, files)
	} else {
		l, err = parseList(values)
	}
	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", name, err)
	}
	return name, l, nil
}

// emptyHint returns a hint about the usual cause of an empty value, or "" if text is not empty.
func emptyHint(text string) string {
	if text == "" {
		return "; is a variable of your shell empty?"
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
		parts, numbers = append(parts, part), numbers[n:]
	}
	return strings.Join(parts, ",")
}
