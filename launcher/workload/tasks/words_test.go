package tasks_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// {1} is replaced, or refused, or left to a program for which it has a meaning. It is never replaced in such a program.
func TestNumberedBraces(t *testing.T) {
	listOf := func(line string) *tasks.Sweep {
		return &tasks.Sweep{Params: []tasks.Param{{Values: []string{line}, Listed: true}}}
	}
	for command, isForProgram := range map[string]bool{
		"sim|{1}":                            false,
		"sim|out{2}.txt":                     false,
		"sim|-e|{1}":                         false,
		"sim|-c|{1}.conf":                    false,
		"sim '{1}'":                          false,
		"bash|-c|sim {1}":                    false,
		"grep|{1}|{2}":                       false,
		"awk|-v|a={1}|1":                     false,
		"grep|-E|A{2}":                       true,
		"awk '/A{2}/' x":                     true,
		"sim|[0-9]{2}":                       true,
		`sim|\d{2}`:                          true,
		"git|show|HEAD@{1}":                  true,
		`python3|-c|print("{0} {1}".format)`: true,
		`python3 -c 'print("{1}".format)'`:   true,
		"parallel|echo|{1}":                  true,
	} {
		typed := strings.Split(command, "|")
		if err := listOf("a b").CheckNumbered(typed); (err != nil) != isForProgram {
			t.Errorf("%q with two words: got %v, want an error: %v", typed, err, isForProgram)
		}
		if err := listOf("a").CheckNumbered(typed); (err == nil) != isForProgram {
			t.Errorf("%q with one word: got %v, want an error: %v", typed, err, !isForProgram)
		}
	}
}

// A task is shown as running only until it has a row. The table of a killed launcher is read as if the task were waiting.
func TestRunningRows(t *testing.T) {
	sweep := &tasks.Sweep{Numbers: tasks.Numbers{1, 2, 3}}
	table := tasks.NewTable(sweep)
	table.Set(0, tasks.Row{State: tasks.Done})
	table.ShowRunning(map[int]tasks.Place{0: {Host: "a"}, 1: {Host: "a"}, 2: {Host: "a"}})
	table.Set(1, tasks.Row{State: tasks.Failed, Exit: 1})

	var text strings.Builder
	if err := table.Write(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\n1,done,", "\n2,failed,", "\n3,running,,,,a,"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, &text)
		}
	}

	if got := reread(t, sweep, table).State(2); got != tasks.Waiting {
		t.Errorf("the stored state of a running task is %s, want waiting", got)
	}
}
