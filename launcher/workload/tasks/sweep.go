package tasks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strconv"
)

// maxTasks limits the number of tasks of a sweep.
const maxTasks = 1 << 20

// maxNumber is the largest task number.
const maxNumber = 1<<31 - 1

// A Sweep describes the tasks of a job. Each task has an index, starting at 0, and a number, which the
// user sees.
type Sweep struct {
	// Numbers are the numbers given to --array without --grid, in order. If nil, tasks are numbered from 1.
	Numbers Numbers `json:"numbers,omitempty"`
	// Widths records which numbers were written with leading zeros, which {} preserves. It is sorted.
	Widths []Width `json:"widths,omitempty"`

	// Params are the parameters that differ from task to task. The last one varies fastest. Params is
	// empty for --array without --grid.
	Params []Param `json:"params,omitempty"`

	MaxConcurrent int `json:"max_concurrent,omitempty"` // maximum tasks running at once; 0 means one for each slot
	MaxFails      int `json:"max_fails,omitempty"`      // the sweep ends when this many tasks have failed; 0 means no limit

	// PackLogs stores the tasks' short stdout and stderr together in one file of the output directory. It is the same
	// in all runs of a sweep.
	PackLogs bool `json:"pack_logs,omitempty"`
}

// Numbers is a list of task numbers. Its JSON form is an array. A long list of consecutive numbers is an object
// with the keys "first" and "count" instead, which is much faster to read.
type Numbers []int

type numberRange struct {
	First int `json:"first"`
	Count int `json:"count"`
}

// MarshalJSON implements [json.Marshaler].
func (n Numbers) MarshalJSON() ([]byte, error) {
	const long = 1000
	isRange := len(n) > long
	for i, number := range n {
		isRange = isRange && number == n[0]+i
	}
	if isRange {
		return json.Marshal(numberRange{n[0], len(n)})
	}
	return json.Marshal([]int(n))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (n *Numbers) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(data, []byte("{")) {
		return json.Unmarshal(data, (*[]int)(n))
	}

	var r numberRange
	if err := json.Unmarshal(data, &r); err != nil {
		return err
	}
	if r.Count < 1 || r.Count > maxTasks {
		return fmt.Errorf("invalid sweep with %d tasks", r.Count)
	}

	*n = make(Numbers, r.Count)
	for i := range *n {
		(*n)[i] = r.First + i
	}
	return nil
}

// A Width is the minimum number of digits in task numbers, from index From up to the From of the next
// Width.
type Width struct {
	From   int `json:"from"`
	Digits int `json:"digits"`
}

// A Param is a parameter of a sweep with its list of values.
type Param struct {
	Name   string   `json:"name"` // as in {NAME}; empty for --each, whose placeholder is {}
	Values []string `json:"values"`

	// Joined means that the parameter varies together with the previous one, like the columns of a table. Both
	// have the same number of values, and a value may occur more than once.
	Joined bool `json:"joined,omitempty"`
	// Column is set for a column of --table.
	Column bool `json:"column,omitempty"`
	// Listed is set for a parameter of --each or --grid if some of its values were read from a list.
	Listed bool `json:"listed,omitempty"`
	// Array is set for the numbers of --array in a sweep with --grid. Their placeholder is {}.
	Array bool `json:"array,omitempty"`
}

// NamesFiles reports whether a value of the parameter that names a file makes that file an input of its tasks only.
func (p *Param) NamesFiles() bool { return p.Name == "" || p.Column }

// IsTyped reports whether the user has typed all values of the parameter. Other people may have chosen the values in a
// list or a sheet, and the names that a pattern matches.
func (p *Param) IsTyped() bool { return !p.NamesFiles() && !p.Listed }

// Count returns how many tasks there are.
func (s *Sweep) Count() int {
	if len(s.Params) == 0 {
		return len(s.Numbers)
	}
	n := 1
	for _, p := range s.Params {
		if !p.Joined {
			n *= len(p.Values)
		}
	}
	return n
}

// Strides returns, for each parameter, how many consecutive tasks use the same element of its Values.
func (s *Sweep) Strides() []int {
	strides := make([]int, len(s.Params))
	stride := 1
	for i, p := range slices.Backward(s.Params) {
		strides[i] = stride
		if !p.Joined {
			stride *= len(p.Values)
		}
	}
	return strides
}

// Number returns the number of the task with the given index.
func (s *Sweep) Number(index int) int {
	if s.Numbers != nil {
		return s.Numbers[index]
	}
	return index + 1
}

// paddedNumber returns the number of the task with the given index, with the leading zeros that the user wrote.
func (s *Sweep) paddedNumber(index int) string {
	if digits := s.digits(index); digits > 0 {
		return fmt.Sprintf("%0*d", digits, s.Number(index))
	}
	return strconv.Itoa(s.Number(index))
}

// digits returns the minimum number of digits in the number of the task with the given index.
func (s *Sweep) digits(index int) int {
	next := sort.Search(len(s.Widths), func(i int) bool { return s.Widths[i].From > index })
	if next == 0 {
		return 0
	}
	return s.Widths[next-1].Digits
}

// Index returns the index of the task with the given number, or -1 if there is none.
func (s *Sweep) Index(number int) int {
	if s.Numbers != nil {
		return slices.Index(s.Numbers, number)
	}
	if number < 1 || number > s.Count() {
		return -1
	}
	return number - 1
}

// Indexer returns a function like [Sweep.Index] that is fast if it is called for many tasks. The function is
// not safe for concurrent use.
func (s *Sweep) Indexer() func(number int) int {
	if len(s.Numbers) == 0 {
		return s.Index
	}

	var indices map[int]int // only needed if the numbers are not consecutive
	return func(number int) int {
		if i := number - s.Numbers[0]; i >= 0 && i < len(s.Numbers) && s.Numbers[i] == number {
			return i
		}

		if indices == nil {
			indices = make(map[int]int, len(s.Numbers))
			for i, n := range s.Numbers {
				indices[n] = i
			}
		}
		if i, ok := indices[number]; ok {
			return i
		}
		return -1
	}
}

// Values returns the values of a task's parameters, in the order of Params.
func (s *Sweep) Values(index int) []string {
	values := make([]string, len(s.Params))
	for i, p := range slices.Backward(s.Params) {
		values[i] = p.Values[index%len(p.Values)]
		if !p.Joined {
			index /= len(p.Values)
		}
	}
	return values
}

// Each returns the index of the --each parameter in Params, or -1 if there is none.
func (s *Sweep) Each() int {
	return slices.IndexFunc(s.Params, func(p Param) bool { return p.Name == "" })
}

// Array returns the index of the --array parameter in Params, or -1 if there is none.
func (s *Sweep) Array() int {
	return slices.IndexFunc(s.Params, func(p Param) bool { return p.Array })
}

// Columns returns the names of the columns of --table, or nil if the sweep has none.
func (s *Sweep) Columns() (names []string) {
	for _, p := range s.Params {
		if p.Column {
			names = append(names, p.Name)
		}
	}
	return names
}

// FileValues returns the values that may name the own files of the task with the given index: its value of --each, and
// its cells of --table. The values are distinct, and not empty.
func (s *Sweep) FileValues(index int) (list []string) {
	for i, value := range s.Values(index) {
		if s.Params[i].NamesFiles() && value != "" && !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}

// Name returns the name of the directory for the task with the given number, such as "task-7".
func Name(number int) string { return "task-" + strconv.Itoa(number) }

// Check validates a sweep that was read from a file.
func (s *Sweep) Check() error {
	combinations := 1
	for i, p := range s.Params {
		ragged := p.Joined && (i == 0 || len(p.Values) != len(s.Params[i-1].Values))
		if len(p.Values) == 0 || len(p.Values) > maxTasks || ragged {
			return fmt.Errorf("parameter %q has an invalid number of values: %d", p.Name, len(p.Values))
		}
		if !p.Joined {
			combinations *= len(p.Values)
		}
		if combinations > maxTasks {
			return fmt.Errorf("invalid sweep with more than %d tasks", maxTasks)
		}
	}
	if i := slices.IndexFunc(s.Numbers, func(n int) bool { return n < 0 || n > maxNumber }); i >= 0 {
		return fmt.Errorf("invalid task number %d", s.Numbers[i])
	}

	n := s.Count()
	mixed := s.Numbers != nil && len(s.Params) > 0
	if n < 1 || n > maxTasks || mixed {
		return fmt.Errorf("invalid sweep with %d tasks", n)
	}
	return nil
}
