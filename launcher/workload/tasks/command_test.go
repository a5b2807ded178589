package tasks_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestCommand(t *testing.T) {
	here := files{"*.fq": "a.fq b.fq", "@": ""}
	for _, c := range []struct {
		want    tasks.Flags
		command string // arguments separated by "|"
		second  string // the command of the second task, or "!" if the command must be refused
	}{
		{tasks.Flags{Array: []string{"5-7"}}, "sim|--seed|{}|out-{#}.txt", "sim|--seed|6|out-6.txt"},
		{tasks.Flags{Array: []string{"5-7"}}, "sim", "sim"},
		{tasks.Flags{Array: []string{"008-010"}}, "sim|{}|{#}", "sim|009|9"},
		{tasks.Flags{Array: []string{"1,02"}}, "sim|{}", "sim|02"},
		{tasks.Flags{Array: []string{"01,2"}}, "sim|{}", "sim|2"},
		{tasks.Flags{Array: []string{"5-7"}}, "awk|{print}|f{}", "awk|{print}|f6"},
		{tasks.Flags{Array: []string{"5-7"}}, "sh|-c|awk '{print}' ${HOME}/{}", "sh|-c|awk '{print}' ${HOME}/6"},
		{tasks.Flags{Array: []string{"5-7"}}, "x|${A}|{{b}}|{1}|{a b}|HEAD@{u}", "x|${A}|{{b}}|{1}|{a b}|HEAD@{u}"},
		{tasks.Flags{Array: []string{"5-7"}}, "sim|{seed}", "!"},
		{tasks.Flags{Each: []string{"*.fq"}}, "count", "count|b.fq"},
		{tasks.Flags{Each: []string{"*.fq"}}, "count|{}|{}.txt", "count|b.fq|b.fq.txt"},
		{tasks.Flags{Each: []string{"*.fq"}, Grid: []string{"k=1,2"}}, "count|-k{k}", "count|-k2|a.fq"},
		{tasks.Flags{Grid: []string{"lr=1,2", "seed=3,4"}}, "t|{lr}|{seed}|{#}|{}", "t|1|4|2|{}"},
		{tasks.Flags{Grid: []string{"lr=1,2", "seed=3,4"}}, "t|{lr}|{sed}", "!"},
		{tasks.Flags{Grid: []string{"lr={lr},2"}}, "t|{lr}", "t|2"},
	} {
		s, err := tasks.Parse(c.want, here.files())
		if err != nil {
			t.Fatal(err)
		}
		argv := strings.Split(c.command, "|")
		err = s.CheckPlaceholders(argv)
		if c.second == "!" {
			golden.Check(t, c.command, err)
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", c.command, err)
			continue
		}
		got := s.Command(argv)
		if w := strings.Join(got.Args(1), "|"); w != c.second {
			t.Errorf("%s: got %s, want %s", c.command, w, c.second)
		}
		// A pilot receives only the arguments that vary, and must rebuild the same command from them.
		if w := got.Task(1).Argv(argv); !slices.Equal(w, got.Args(1)) {
			t.Errorf("%s: Task(1).Argv() = %q, want %q", c.command, w, got.Args(1))
		}
	}
}
