package view

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// CheckSelector returns an error if the words of a selector are not valid for the run's sweep.
func (r *Run) CheckSelector(words []string) error {
	_, err := r.table.selection(words)
	return err
}

// selection returns a function that reports whether the list has the task with an index, given the words of a selector.
// Without words it has all tasks but the dropped ones. After an error it has none.
func (t *table) selection(words []string) (func(index int) bool, error) {
	if len(words) == 0 {
		return t.isShown, nil
	}

	var indices []int
	s, err := selector.Parse(words)
	if err == nil {
		indices, err = s.Select(t.sweep, func(index int) tasks.State { return tasks.State(t.rows[index].state.String()) })
	}
	if err != nil && t.hasLogins() { // the hint may list values
		text, _ := hint.Split(err.Error())
		err = fmt.Errorf("%w: %s", ErrQuery, text)
	}
	return func(index int) bool {
		_, found := slices.BinarySearch(indices, index)
		return found
	}, err
}

// hasLogins reports whether some value of the sweep has a login, which the page must not show.
func (t *table) hasLogins() bool {
	hasLogin := func(value string) bool { return record.PublicText(value) != value }
	return slices.ContainsFunc(t.sweep.Params, func(p tasks.Param) bool { return slices.ContainsFunc(p.Values, hasLogin) })
}
