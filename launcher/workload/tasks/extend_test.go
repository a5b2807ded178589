package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// sweepFrom parses flags such as "array:1-3". The name of a list or table is its content, with slashes for newlines.
func sweepFrom(t testing.TB, flags string) *tasks.Sweep {
	t.Helper()
	var w tasks.Flags
	for flag := range strings.FieldsSeq(flags) {
		switch name, value, _ := strings.Cut(flag, ":"); name {
		case "array":
			w.Array = append(w.Array, value)
		case "each":
			w.Each = append(w.Each, "@"+value)
		case "table":
			w.Table = value
		case "grid":
			w.Grid = append(w.Grid, value)
		}
	}

	read := func(name string) ([]byte, error) { return []byte(strings.ReplaceAll(name, "/", "\n")), nil }
	s, err := tasks.Parse(w, tasks.Files{Read: read})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestExtend(t *testing.T) {
	for _, tt := range []struct {
		name    string
		steps   []string // the flags of the first run, and of each rerun
		want    string   // each task as NUMBER=VALUES; empty for an error
		unnamed []int
	}{
		{"same", []string{"array:1-2", "array:1-2"}, "1=1 2=2", nil},
		{"longer array", []string{"array:1-2", "array:1-4"}, "1=1 2=2 3=3 4=4", nil},
		{"smaller numbers", []string{"array:5-6", "array:4-7"}, "5=5 6=6 4=4 7=7", nil},
		{"shorter array", []string{"array:1-3", "array:1"}, "1=1 2=2 3=3", []int{1, 2}},
		{"other numbers", []string{"array:08-09", "array:3,011"}, "8=08 9=09 3=3 11=011", []int{0, 1}},
		{"padding", []string{"array:08-09", "array:07-10"}, "8=08 9=09 7=07 10=10", nil},
		{"other padding", []string{"array:08-09", "array:8-10"}, "", nil},
		{"first parameter", []string{"grid:a=1 grid:b=x,y", "grid:a=1,2 grid:b=x,y"}, "1=1,x 2=1,y 3=2,x 4=2,y", nil},
		{"last parameter", []string{"grid:a=1,2 grid:b=x", "grid:a=1,2 grid:b=x,y"}, "1=1,x 2=2,x 3=1,y 4=2,y", nil},
		{"twice", []string{"grid:a=1 grid:b=y", "grid:a=1 grid:b=x,y", "grid:b=x,y grid:a=0,1"}, "1=1,y 2=1,x 3=0,x 4=0,y", nil},
		{"swapped parameters", []string{"grid:a=1 grid:b=2", "grid:b=2,3 grid:a=1"}, "1=1,2 2=1,3", nil},
		{"values are text", []string{"grid:a=1", "grid:a=1.0"}, "1=1 2=1.0", []int{0}},
		{"duplicates", []string{"each:b/b/c", "each:a/b/c/b/b"}, "1=b 2=b 3=c 4=a 5=b", nil},
		{"fewer duplicates", []string{"each:b/c/b", "each:c/b"}, "1=b 2=c 3=b", []int{2}},
		{"named again", []string{"each:a/b", "each:c", "each:a/b/c"}, "1=a 2=b 3=c", nil},
		{"rows", []string{"table:x,y/1,a/2,b grid:s=7", "table:y,x/c,2/a,1 grid:s=7"}, "1=1,a,7 2=2,b,7 3=2,c,7", []int{1}},
		{"new parameter", []string{"grid:a=1", "grid:a=1 grid:b=1"}, "", nil},
		{"missing column", []string{"table:x,y/1,a", "table:x/1"}, "", nil},
		{"array for grid", []string{"grid:a=1", "array:1"}, "", nil},
		{"too many", []string{"array:1-2", "array:3-1048577"}, "", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := sweepFrom(t, tt.steps[0])
			var unnamed []int
			var err error
			for _, flags := range tt.steps[1:] {
				s, unnamed, err = s.Extend(sweepFrom(t, flags))
			}
			if (err != nil) != (tt.want == "") {
				t.Fatalf("%q: error %v", tt.steps, err)
			}
			if err != nil {
				return
			}
			if err := s.Check(); err != nil {
				t.Fatal(err)
			}

			var got []string
			for i := range s.Count() {
				values := s.Values(i)
				if len(values) == 0 {
					values = s.Command([]string{"{}"}).Args(i)
				}
				got = append(got, fmt.Sprintf("%d=%s", s.Number(i), strings.Join(values, ",")))
			}
			if d := cmp.Diff(tt.want, strings.Join(got, " ")); d != "" || !slices.Equal(unnamed, tt.unnamed) {
				t.Errorf("%q: unnamed %v, want %v; tasks (-want +got):\n%s", tt.steps, unnamed, tt.unnamed, d)
			}
		})
	}
}

func BenchmarkExtend(b *testing.B) {
	for name, steps := range map[string][2]string{
		"array":     {"array:1-999000", "array:1-1000000"},
		"same grid": {"grid:a=1-1000 grid:b=1-1000", "grid:a=1-1000 grid:b=1-1000"},
		"grid":      {"grid:a=1-1000 grid:b=1-999", "grid:a=1-1000 grid:b=1-1000"},
	} {
		b.Run(name, func(b *testing.B) {
			s := sweepFrom(b, steps[0])
			wanted := sweepFrom(b, steps[1])
			for b.Loop() {
				if _, _, err := s.Extend(wanted); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestDecimalRangeNamesEarlierTasks(t *testing.T) {
	earlier := &tasks.Sweep{Params: []tasks.Param{{Name: "x", Values: []string{"1", "2", "2.0"}}}}
	sweep, err := tasks.Parse(tasks.Flags{Grid: []string{"x=a,1-3:1.0,1.0"}}, tasks.Files{Reading: tasks.Reading{Earlier: earlier}})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(sweep.Params[0].Values, " "), "a 1 2.0 3.0 1.0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
