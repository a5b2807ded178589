package tasks

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
)

// Extend returns a sweep with the tasks of s, followed by the tasks of wanted that s lacks. The tasks of s keep
// their indices and numbers. Extend also returns the indices of the tasks of s that wanted lacks, in order.
//
// Tasks are the same if they have the same values, or the same number of --array. Of several tasks with the same
// values, the first in wanted matches the first in s, and so on.
//
// The sweeps must have the same parameters, in any order. Any error is a usage error.
func (s *Sweep) Extend(wanted *Sweep) (all *Sweep, unnamed []int, err error) {
	order, err := s.positionsIn(wanted)
	if err != nil {
		return nil, nil, err
	}
	old := s
	s = old.listedAsIn(wanted)
	wanted = wanted.listedAsIn(old)

	all = &Sweep{MaxConcurrent: s.MaxConcurrent, MaxFails: s.MaxFails, PackLogs: s.PackLogs}
	if slices.EqualFunc(s.Params, wanted.Params, Param.equal) && slices.Equal(s.Numbers, wanted.Numbers) && slices.Equal(s.Widths, wanted.Widths) {
		all.Numbers = s.Numbers
		all.Widths = s.Widths
		all.Params = s.Params
		return all, nil, nil
	}

	if i := s.Array(); i >= 0 {
		if err := checkSameZeros(s.Params[i].Values, wanted.Params[order[i]].Values); err != nil {
			return nil, nil, err
		}
	}

	var matches []int // for each task of wanted, its index in s or -1
	if len(s.Params) > 0 {
		matches = s.matchValues(wanted, order)
	} else if matches, err = s.matchNumbers(wanted); err != nil {
		return nil, nil, err
	}

	var added []int // indices in wanted
	named := make([]bool, s.Count())
	inOrder := slices.IsSorted(order) // wanted begins with the tasks of s
	for i, index := range matches {
		if index < 0 {
			added = append(added, i)
		} else {
			named[index] = true
		}
		inOrder = inOrder && (index == i || i >= len(named))
	}
	for index, isNamed := range named {
		if !isNamed {
			unnamed = append(unnamed, index)
		}
	}
	if err := checkTaskCount(big.NewInt(int64(len(named) + len(added)))); err != nil {
		return nil, nil, err
	}

	switch {
	case len(added) == 0:
		all.Numbers = s.Numbers
		all.Widths = s.Widths
		all.Params = s.Params
	case inOrder: // a grid is much smaller than the list of its tasks
		all.Numbers = wanted.Numbers
		all.Widths = wanted.Widths
		all.Params = wanted.Params
	case len(s.Params) > 0:
		all.Params = s.appendValues(wanted, order, added)
	default:
		all.Numbers = slices.Clone(s.Numbers)
		all.Widths = slices.Clone(s.Widths)
		for _, i := range added {
			all.Numbers = append(all.Numbers, wanted.Numbers[i])
			all.pad(wanted.digits(i))
		}
	}
	return all, unnamed, nil
}

// DropNewColumns removes the columns of --table that an earlier sweep lacks and its command does not use. It keeps a
// sheet that has no other columns, so that [Sweep.Extend] refuses it.
func (s *Sweep) DropNewColumns(earlier *Sweep, argv []string) {
	command := s.Command(argv)
	var kept []Param
	for i, p := range s.Params {
		if !p.Column || slices.Contains(earlier.Columns(), p.Name) || command.Uses(i) {
			kept = append(kept, p)
		}
	}

	if len(kept) > 0 && kept[0].Column { // the columns are the first parameters
		kept[0].Joined = false
		s.Params = kept
	}
}

// listedAsIn returns a copy of s in which a parameter is Listed if it is so in either sweep.
func (s *Sweep) listedAsIn(other *Sweep) *Sweep {
	c := *s
	c.Params = slices.Clone(s.Params)
	for i, p := range c.Params {
		isListed := func(q Param) bool { return q.Name == p.Name && q.Listed }
		c.Params[i].Listed = p.Listed || slices.ContainsFunc(other.Params, isListed)
	}
	return &c
}

func (p Param) equal(q Param) bool {
	return p.Name == q.Name && p.Joined == q.Joined && slices.Equal(p.Values, q.Values)
}

// positionsIn returns the position in wanted.Params of each parameter of s.
func (s *Sweep) positionsIn(wanted *Sweep) ([]int, error) {
	find := func(in *Sweep, p Param) int {
		return slices.IndexFunc(in.Params, func(q Param) bool { return q.Name == p.Name && q.Column == p.Column })
	}

	for _, p := range wanted.Params {
		if find(s, p) < 0 {
			return nil, s.NoSuchParam(p.describe())
		}
	}
	if len(wanted.Params) == 0 && len(s.Params) > 0 {
		return nil, s.NoSuchParam("--array")
	}

	var order []int
	for _, p := range s.Params {
		at := find(wanted, p)
		if at < 0 {
			return nil, hint.Errorf(fmt.Errorf("the sweep has %s, but the new tasks do not", p.describe()), "restore it, or start another sweep with zorilla run")
		}
		order = append(order, at)
	}
	return order, nil
}

// NoSuchParam returns the error for an attempt to extend s by a flag or parameter that it lacks.
func (s *Sweep) NoSuchParam(what string) error {
	has := []string{"--array"}
	if len(s.Params) > 0 {
		has = nil
	}
	for _, p := range s.Params {
		has = append(has, p.describe())
	}
	return hint.Errorf(fmt.Errorf("the sweep has no %s, only %s", what, shortlist.Of(has, 10)), "start another sweep with zorilla run")
}

func (p Param) describe() string {
	switch {
	case p.Name == "":
		return "--each"
	case p.Array:
		return "--array"
	case p.Column:
		return "column " + p.Name
	}
	return "--grid " + p.Name
}

const zerosHint = "write the numbers with the same leading zeros as before"

// checkSameZeros returns an error if two lists of the values of --array write a number differently.
func checkSameZeros(old, wanted []string) error {
	written := make(map[string]string, len(old))
	for _, value := range old {
		written[strings.TrimLeft(value, "0")] = value
	}
	for _, value := range wanted {
		if before, ok := written[strings.TrimLeft(value, "0")]; ok && before != value {
			return hint.Errorf(fmt.Errorf("--array: the sweep has the value %s, not %s", before, value), zerosHint)
		}
	}
	return nil
}

// matchNumbers returns the index in s of each task of wanted, or -1. Both sweeps are from --array.
func (s *Sweep) matchNumbers(wanted *Sweep) ([]int, error) {
	indexOf := s.Indexer()
	isPadded := len(s.Widths)+len(wanted.Widths) > 0

	matches := make([]int, len(wanted.Numbers))
	for i, number := range wanted.Numbers {
		index := indexOf(number)
		if isPadded && index >= 0 && s.paddedNumber(index) != wanted.paddedNumber(i) {
			err := fmt.Errorf("--array: task %d has the value %s, not %s", number, s.paddedNumber(index), wanted.paddedNumber(i))
			return nil, hint.Errorf(err, zerosHint)
		}
		matches[i] = index
	}
	return matches, nil
}

// matchValues returns the index in s of each task of wanted, or -1. Order is the result of positionsIn.
func (s *Sweep) matchValues(wanted *Sweep, order []int) []int {
	// first holds the first unmatched task with some values, and next the following one with the same values.
	// Both are 1 + an index, or 0.
	first := make(map[string]int, s.Count())
	next := make([]int, s.Count())
	for index := s.Count() - 1; index >= 0; index-- {
		key := strings.Join(s.Values(index), "\x00") // no value contains this byte
		next[index] = first[key]
		first[key] = 1 + index
	}

	matches := make([]int, wanted.Count())
	ordered := make([]string, len(order))
	for i := range matches {
		values := wanted.Values(i)
		for p, at := range order {
			ordered[p] = values[at]
		}

		key := strings.Join(ordered, "\x00")
		index := first[key] - 1
		if index >= 0 {
			first[key] = next[index]
		}
		matches[i] = index
	}
	return matches
}

// appendValues returns joined parameters with the values of each task of s, and then of the added tasks of wanted.
func (s *Sweep) appendValues(wanted *Sweep, order, added []int) []Param {
	params := slices.Clone(s.Params)
	for p := range params {
		params[p].Joined = p > 0
		params[p].Values = make([]string, 0, s.Count()+len(added))
	}

	for index := range s.Count() {
		for p, value := range s.Values(index) {
			params[p].Values = append(params[p].Values, value)
		}
	}
	for _, i := range added {
		values := wanted.Values(i)
		for p, at := range order {
			params[p].Values = append(params[p].Values, values[at])
		}
	}
	return params
}

// InSheet reports, for each task of s, whether the sheet of another sweep has its row. That sweep must come from [Parse].
// Of several tasks with the same values, only as many count as the sheet has copies of their row.
// Values are compared in the form that normalize returns.
func (s *Sweep) InSheet(other *Sweep, normalize func(string) string) []bool {
	key := func(values []string) string { return normalize(strings.Join(values, "\x00")) }
	found := make([]bool, s.Count())

	// The columns are the first parameters of a sweep.
	ours := &Sweep{Params: s.Params[:len(s.Columns())]}
	sheet := &Sweep{}
	order, err := ours.positionsIn(&Sweep{Params: other.Params[:len(other.Columns())]})
	if err != nil {
		return found
	}
	for i, at := range order {
		sheet.Params = append(sheet.Params, Param{Values: other.Params[at].Values, Joined: i > 0})
	}

	copies := make(map[string]int)
	for row := range sheet.Count() {
		copies[key(sheet.Values(row))]++
	}
	seen := make(map[string]int)
	for index := range found {
		values := s.Values(index)
		seen[key(values)]++
		found[index] = seen[key(values)] <= copies[key(values[:len(order)])]
	}
	return found
}
