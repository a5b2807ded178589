package tasks_test

import (
	"bytes"
	"encoding/csv"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// writtenTable returns the table of a sweep whose only task has ended with row, and its cells by column.
func writtenTable(t *testing.T, s *tasks.Sweep, row tasks.Row) (text string, cells map[string]string) {
	t.Helper()
	table := tasks.NewTable(s)
	table.Set(0, row)
	var b bytes.Buffer
	if err := table.Write(&b); err != nil {
		t.Fatal(err)
	}

	text = b.String()
	lines, err := csv.NewReader(&b).ReadAll()
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	cells = make(map[string]string)
	for i, name := range lines[0] {
		cells[name] = lines[1][i]
	}
	return text, cells
}

// valuesOf returns a sheet's sweep, and the values of its first task by column.
func valuesOf(t *testing.T, sheet string) (*tasks.Sweep, map[string]string) {
	t.Helper()
	s, err := parseSheet("copy.csv", sheet)
	if err != nil {
		t.Fatalf("%q: %v", sheet, err)
	}
	values := make(map[string]string)
	for _, p := range s.Params {
		values[p.Name] = p.Values[0]
	}
	return s, values
}

func sweepOfValue(value string) *tasks.Sweep {
	return &tasks.Sweep{Params: []tasks.Param{{Name: "x", Values: []string{value}}}}
}

func TestFormulas(t *testing.T) {
	for _, c := range []struct{ text, asValue, asResult string }{
		{"=1+1", "'=1+1", "'=1+1"},
		{"  =1", "'  =1", "'  =1"},
		{"\u00a0=1", "'\u00a0=1", "'\u00a0=1"},
		{"\t=1", "'\t=1", "'\t=1"},
		{"-x", "-x", "'-x"},
		{"--lr 3", "--lr 3", "'--lr 3"},
		{"+a", "+a", "'+a"},
		{"-1+A1", "-1+A1", "'-1+A1"},
		{" @SUM(1)", " @SUM(1)", "' @SUM(1)"},
		{"\tx", "\tx", "'\tx"},
		{"\rx", "\rx", "'\rx"},
		{"'=1", "''=1", "''=1"},
		{"''-x", "'''-x", "'''-x"},
	} {
		checkCell(t, c.text, c.asValue, c.asResult)
	}

	for _, text := range []string{"", "a=1", "'", "'a'", "'-1", "-1", " -1 ", "+2.5", "-1e-3", "-.5", "-1e999", "-inf", "-Infinity", "-nan"} {
		checkCell(t, text, text, text)
	}
}

// checkCell checks the cells of a text in a sweep's table, and in the tables of further sweeps over that one.
func checkCell(t *testing.T, text, asValue, asResult string) {
	t.Helper()
	sweep := sweepOfValue(text)
	row := tasks.Row{State: tasks.Done, Site: text, Host: text, Result: text, Outdated: text}
	file, cells := writtenTable(t, sweep, row)
	want := []string{asValue, asResult, asResult, asResult, asResult}
	if got := []string{cells["x"], cells["site"], cells["host"], cells["result"], cells["outdated"]}; !slices.Equal(got, want) {
		t.Errorf("%q is written as %q, want %q", text, got, want)
	}

	source := "result"
	for range 2 {
		next, values := valuesOf(t, file)
		if values["x"] != text || values[source] != text {
			t.Errorf("--table reads %q from %q", values, file)
		}
		file, cells = writtenTable(t, next, tasks.Row{State: tasks.Done})
		if cells["x"] != asValue || cells["table.result"] != asResult {
			t.Errorf("a later sweep writes %q as %q", text, cells)
		}
		source = "table.result"
	}
}

func TestFormulasInKeys(t *testing.T) {
	sweep, _ := valuesOf(t, "=a,-b\n1,2\n")
	file, cells := writtenTable(t, sweep, tasks.Row{State: tasks.Done, Result: `{"@k": "-v", "n": -2}`})
	if cells["'=a"] != "1" || cells["-b"] != "2" || cells["'@k"] != "'-v" || cells["n"] != "-2" {
		t.Errorf("got the cells %q", cells)
	}

	next, values := valuesOf(t, file)
	if values["=a"] != "1" || values["@k"] != "-v" {
		t.Errorf("--table reads %q from %q", values, file)
	}
	if _, cells := writtenTable(t, next, tasks.Row{State: tasks.Done}); cells["'@k"] != "'-v" {
		t.Errorf("a second sweep writes %q", cells)
	}
}

func TestFormulaAfterOtherDelimiter(t *testing.T) {
	for _, result := range []string{"a;=1", "a\t=1"} {
		file, _ := writtenTable(t, sweepOfValue("1"), tasks.Row{State: tasks.Done, Result: result})
		if !strings.Contains(file, `"`+result+`"`) {
			t.Errorf("%q is not quoted in %q", result, file)
		}
	}
}

func TestUsersSheetIsNotUnescaped(t *testing.T) {
	for _, names := range []string{"task,state,b", "task,a,zorilla_run", "a,state,zorilla_run"} {
		sweep, values := valuesOf(t, names+",x,y\n1,2,3,'=1,-y\n")
		_, cells := writtenTable(t, sweep, tasks.Row{State: tasks.Done})
		if values["x"] != "'=1" || cells["y"] != "-y" {
			t.Errorf("a sheet with %s gives the values %q and the cells %q", names, values, cells)
		}
	}
}

func TestTableOfEarlierRelease(t *testing.T) {
	const file = "task,x,state,exit,seconds,site,host,result,cpu_seconds,peak_memory,'q',outdated,zorilla_run\n" +
		"1,=1+1,done,0,0.010,a,b,@x,,,'tis,,ab12cd34\n"
	next, values := valuesOf(t, file)
	_, cells := writtenTable(t, next, tasks.Row{State: tasks.Done})
	if values["x"] != "=1+1" || values["'q'"] != "'tis" || cells["table.result"] != "'@x" {
		t.Errorf("got the values %q, and the cells %q", values, cells)
	}
}
