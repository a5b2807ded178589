// Package selector chooses tasks of a sweep by the words that a user has typed:
//
//	25-36,40      task numbers and ranges
//	T=15,20       values of a parameter, which has the name of its column in tasks.csv
//	state=failed  states
//
// A task must match every kind of word. Words of the same kind, or for the same parameter, are alternatives.
//
// A mistake must never select more tasks. An empty selector is therefore an error, and so is a number, parameter, value
// or state that does not exist. A selector may still match no task. The package does no I/O.
package selector

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// stateName is the name before "=" that selects by state.
const stateName = "state"

// maxShown limits the names or values in a hint.
const maxShown = 8

// Errors of [Parse] and [Selector.Select].
var (
	ErrSyntax  = errors.New("invalid selector")
	ErrUnknown = errors.New("the sweep has no")
)

// A Selector describes some tasks. The zero value is not valid.
type Selector struct {
	ranges []numberRange
	values map[string][]string // by parameter, the text after "=" of each word
	states []tasks.State
}

// A numberRange includes both of its ends.
type numberRange struct{ first, last int }

// Parse checks the syntax of a selector.
func Parse(words []string) (Selector, error) {
	if len(words) == 0 {
		return Selector{}, syntaxError("")
	}

	s := Selector{values: make(map[string][]string)}
	for _, word := range words {
		var err error
		switch name, text, hasName := strings.Cut(word, "="); {
		case !hasName:
			err = s.addRanges(word)
		case name == "":
			err = syntaxError(word)
		case name == stateName:
			err = s.addStates(text)
		default:
			s.values[name] = append(s.values[name], text)
		}
		if err != nil {
			return Selector{}, err
		}
	}
	return s, nil
}

// Resembles reports whether a word has the form of a selector.
func Resembles(word string) bool {
	isNumbers := word != "" && strings.Trim(word, "0123456789,-") == ""
	return isNumbers || strings.Contains(word, "=")
}

func syntaxError(word string) error {
	return hint.Errorf(fmt.Errorf("%w %q", ErrSyntax, word), "name tasks as in 25-36, T=15 or state=failed")
}

func (s *Selector) addRanges(word string) error {
	for part := range strings.SplitSeq(word, ",") {
		from, to, isRange := strings.Cut(part, "-")
		if !isRange {
			to = from
		}

		first, firstErr := strconv.ParseUint(from, 10, 31)
		last, lastErr := strconv.ParseUint(to, 10, 31)
		if errors.Join(firstErr, lastErr) != nil || first > last {
			return syntaxError(word)
		}
		s.ranges = append(s.ranges, numberRange{int(first), int(last)})
	}
	return nil
}

func (s *Selector) addStates(text string) error {
	known := tasks.StateNames()
	for name := range strings.SplitSeq(text, ",") {
		if !slices.Contains(known, name) {
			return hint.Errorf(fmt.Errorf("%w: there is no state %q", ErrSyntax, name), "use one of %s", strings.Join(known, ", "))
		}
		s.states = append(s.states, tasks.State(name))
	}
	return nil
}

// UsesStates reports whether the selector names a state. Only then must the caller find out which tasks are running.
func (s Selector) UsesStates() bool { return len(s.states) > 0 }

// Select returns the indices of the matching tasks in ascending order. StateOf returns the state of the task with an index.
func (s Selector) Select(sweep *tasks.Sweep, stateOf func(index int) tasks.State) ([]int, error) {
	hasNumber, err := s.numberFilter(sweep)
	if err != nil {
		return nil, err
	}
	hasValues, err := s.valueFilter(sweep)
	if err != nil {
		return nil, err
	}

	var indices []int
	for index := range sweep.Count() {
		isNamed := hasNumber(sweep.Number(index)) && hasValues(index)
		if isNamed && s.allows(stateOf(index)) {
			indices = append(indices, index)
		}
	}
	return indices, nil
}

// allows reports whether a task in the given state can match. A dropped task matches only by its state, because
// "seed=1" must not bring back the tasks of a mistaken value.
func (s Selector) allows(state tasks.State) bool {
	if s.UsesStates() {
		return slices.Contains(s.states, state)
	}
	return state != tasks.Dropped
}

// numberFilter returns a function that reports whether a task number matches. Both ends of each range must be tasks. The
// numbers between them need not be, because --array can have steps.
func (s Selector) numberFilter(sweep *tasks.Sweep) (func(number int) bool, error) {
	if len(s.ranges) == 0 {
		return func(int) bool { return true }, nil
	}

	indexOf := sweep.Indexer()
	var firsts, lasts []int
	for _, r := range s.ranges {
		for _, number := range []int{r.first, r.last} {
			if indexOf(number) < 0 {
				return nil, fmt.Errorf("%w task %d", ErrUnknown, number)
			}
		}
		firsts = append(firsts, r.first)
		lasts = append(lasts, r.last)
	}

	slices.Sort(firsts)
	slices.Sort(lasts)
	return func(number int) bool {
		begun, _ := slices.BinarySearch(firsts, number+1)
		ended, _ := slices.BinarySearch(lasts, number)
		return begun > ended
	}, nil
}

// valueFilter returns a function that reports whether the values of the task with an index match.
func (s Selector) valueFilter(sweep *tasks.Sweep) (func(index int) bool, error) {
	columns := sweep.ParamColumns()
	wanted := make(map[int]map[string]bool) // by the index of the parameter
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		param := slices.Index(columns, name)
		if param < 0 {
			err := fmt.Errorf("%w parameter %q", ErrUnknown, name)
			return nil, hint.Errorf(err, "use task numbers, or one of these names: %s", quotedList(append(columns, stateName)))
		}

		values, err := findValues(name, s.values[name], sweep.Params[param].Values)
		if err != nil {
			return nil, err
		}
		wanted[param] = values
	}

	strides := sweep.Strides()
	return func(index int) bool {
		for param, values := range wanted {
			all := sweep.Params[param].Values
			if !values[all[index/strides[param]%len(all)]] {
				return false
			}
		}
		return true
	}, nil
}

// findValues returns the values of a parameter that texts name. Each text is one value, or else several with commas
// between them.
func findValues(name string, texts, all []string) (map[string]bool, error) {
	exists := make(map[string]bool)
	var distinct []string
	for _, value := range all {
		if !exists[value] {
			distinct = append(distinct, value)
		}
		exists[value] = true
	}

	found := make(map[string]bool)
	for _, text := range texts {
		if exists[text] {
			found[text] = true
			continue
		}
		for value := range strings.SplitSeq(text, ",") {
			if !exists[value] && exists[value+".0"] { // the range 1-2:0.5 starts with 1.0
				value += ".0"
			}
			if !exists[value] {
				err := fmt.Errorf("%w task with %s=%q", ErrUnknown, name, value)
				return nil, hint.Errorf(err, "use one of its values: %s", quotedList(distinct))
			}
			found[value] = true
		}
	}
	return found, nil
}

// quotedList formats the first few texts for a hint. They may come from a sheet that somebody else has written.
func quotedList(texts []string) string {
	var shown []string
	for _, text := range texts[:min(len(texts), maxShown)] {
		shown = append(shown, fmt.Sprintf("%.60q", text))
	}
	return shortlist.Join(shown, len(texts))
}
