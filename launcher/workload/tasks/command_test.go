package tasks_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/golden"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestCommand(t *testing.T) {
	here := files{"*.fq": "a.fq b.fq", "@": ""}
	for _, c := range []struct {
		want    tasks.Wanted
		command string // arguments separated by "|"
		second  string // the command of the second task, or "!" if the command must be refused
	}{
		{tasks.Wanted{Array: []string{"5-7"}}, "sim|--seed|{}|out-{#}.txt", "sim|--seed|6|out-6.txt"},
		{tasks.Wanted{Array: []string{"5-7"}}, "sim", "sim"},
		{tasks.Wanted{Array: []string{"008-010"}}, "sim|{}|{#}", "sim|009|9"},
		{tasks.Wanted{Array: []string{"1,02"}}, "sim|{}", "sim|02"},
		{tasks.Wanted{Array: []string{"01,2"}}, "sim|{}", "sim|2"},
		{tasks.Wanted{Array: []string{"5-7"}}, "awk|{print}|f{}", "awk|{print}|f6"},
		{tasks.Wanted{Array: []string{"5-7"}}, "sh|-c|awk '{print}' ${HOME}/{}", "sh|-c|awk '{print}' ${HOME}/6"},
		{tasks.Wanted{Array: []string{"5-7"}}, "x|${A}|{{b}}|{1}|{a b}|HEAD@{u}", "x|${A}|{{b}}|{1}|{a b}|HEAD@{u}"},
		{tasks.Wanted{Array: []string{"5-7"}}, "sim|{seed}", "!"},
		{tasks.Wanted{Each: []string{"*.fq"}}, "count", "count|b.fq"},
		{tasks.Wanted{Each: []string{"*.fq"}}, "count|{}|{}.txt", "count|b.fq|b.fq.txt"},
		{tasks.Wanted{Each: []string{"*.fq"}, Grid: []string{"k=1,2"}}, "count|-k{k}", "count|-k2|a.fq"},
		{tasks.Wanted{Grid: []string{"lr=1,2", "seed=3,4"}}, "t|{lr}|{seed}|{#}|{}", "t|1|4|2|{}"},
		{tasks.Wanted{Grid: []string{"lr=1,2", "seed=3,4"}}, "t|{lr}|{sed}", "!"},
		{tasks.Wanted{Grid: []string{"lr={lr},2"}}, "t|{lr}", "t|2"},
	} {
		s, err := tasks.Parse(c.want, here.files())
		if err != nil {
			t.Fatal(err)
		}
		argv := strings.Split(c.command, "|")
		err = s.CheckPlaces(argv)
		if c.second == "!" {
			golden.Check(t, c.command, err)
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.command, err)
			continue
		}
		got := s.Command(argv)
		if w := strings.Join(got.Words(1), "|"); w != c.second {
			t.Errorf("%s: got %s, want %s", c.command, w, c.second)
		}
		// A pilot receives only the arguments that vary, and must rebuild the same command from them.
		if w := got.Task(1).Argv(argv); !slices.Equal(w, got.Words(1)) {
			t.Errorf("%s: Task(1).Argv() = %q, want %q", c.command, w, got.Words(1))
		}
	}
}
