package selector_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var (
	grid = &tasks.Sweep{Params: []tasks.Param{
		{Name: "T", Values: []string{"1.5", "15", "2"}},
		{Name: "seed", Values: []string{"1", "2"}},
	}}
	whole = &tasks.Sweep{Params: []tasks.Param{{Name: "T", Values: []string{"1.0", "1.5", "2.0", "2"}}}}
	steps = &tasks.Sweep{Numbers: []int{30, 10, 20, 0}}
	each  = &tasks.Sweep{Params: []tasks.Param{{Values: []string{"a", "b", "a,b", "c=d"}}}}
	sheet = &tasks.Sweep{Params: []tasks.Param{
		{Name: "id", Column: true, Values: []string{"x", "y", "z"}},
		{Name: "state", Column: true, Joined: true, Values: []string{"NY", "", "NY"}},
	}}
)

// numbers returns the numbers of the selected tasks. The second task has failed, the third runs, and the others are done.
func numbers(sweep *tasks.Sweep, words []string) (list []int, err error) {
	s, err := selector.Parse(words)
	if err != nil {
		return nil, err
	}
	indices, err := s.Select(sweep, func(index int) tasks.State {
		switch index {
		case 1:
			return tasks.Failed
		case 2:
			return tasks.Running
		}
		return tasks.Done
	})
	for _, index := range indices {
		list = append(list, sweep.Number(index))
	}
	return list, err
}

func TestSelect(t *testing.T) {
	for _, c := range []struct {
		sweep *tasks.Sweep
		words []string
		want  []int
	}{
		{grid, []string{"2"}, []int{2}},
		{grid, []string{"5-6,1", "02"}, []int{1, 2, 5, 6}},
		{grid, []string{"1-5,2-3"}, []int{1, 2, 3, 4, 5}},
		{grid, []string{"T=15"}, []int{3, 4}},
		{grid, []string{"T=15,2"}, []int{3, 4, 5, 6}},
		{grid, []string{"T=15", "T=2", "seed=2"}, []int{4, 6}},
		{grid, []string{"seed=1", "2-6"}, []int{3, 5}},
		{grid, []string{"state=failed,running"}, []int{2, 3}},
		{grid, []string{"state=done", "T=15"}, []int{4}},
		{grid, []string{"state=stopped"}, nil},
		{whole, []string{"T=1"}, []int{1}},
		{whole, []string{"T=1,2"}, []int{1, 4}},
		{steps, []string{"0-20"}, []int{10, 20, 0}},
		{each, []string{"value=a,b"}, []int{3}},
		{each, []string{"value=b,a"}, []int{1, 2}},
		{each, []string{"value=c=d"}, []int{4}},
		{sheet, []string{"table.state=NY"}, []int{1, 3}},
		{sheet, []string{"table.state=", "id=y"}, []int{2}},
	} {
		got, err := numbers(c.sweep, c.words)
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%q selects %v, %v; want %v", c.words, got, err, c.want)
		}
	}
}

// Dropped tasks match only by their state.
func TestDropped(t *testing.T) {
	for word, want := range map[string]int{"1-6": 0, "seed=1": 0, "state=dropped": 6} {
		s, err := selector.Parse([]string{word})
		if err != nil {
			t.Fatal(err)
		}
		got, err := s.Select(grid, func(int) tasks.State { return tasks.Dropped })
		if err != nil || len(got) != want {
			t.Errorf("%s selects %v, %v; want %d tasks", word, got, err, want)
		}
	}
}

func TestMistakes(t *testing.T) {
	for want, selectors := range map[error][][]string{
		selector.ErrSyntax: {
			nil, {""}, {"1", ""}, {" "}, {","}, {"1,"}, {"1-"}, {"-2"}, {"3-2"}, {"+1"}, {"all"}, {"=1"},
			{"1-99999999999"}, {"state="}, {"state=faild"},
		},
		selector.ErrUnknown: {{"0"}, {"7"}, {"0-2"}, {"5-7"}, {"1", "9"}, {"t=15"}, {"T="}, {"T=15.0"}, {"T=15,16"}},
	} {
		for _, words := range selectors {
			got, err := numbers(grid, words)
			if !errors.Is(err, want) || got != nil {
				t.Errorf("%q selects %v, %v; want the error %q", words, got, err, want)
			}
		}
	}
}
