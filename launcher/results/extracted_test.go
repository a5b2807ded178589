package results_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestExtractedObjectsBelongToOneAttempt(t *testing.T) {
	path := t.TempDir()
	d := open(t, path, "1-5")
	first := tasks.Row{State: tasks.Done, Run: "first", Seconds: 1.5, Result: "answer"}
	must(t, d.Set(map[int]tasks.Row{
		0: first,
		1: {State: tasks.Done, Run: "second", Seconds: 1.5},
		2: {State: tasks.Done, Run: "first", Seconds: 2},
		3: {State: tasks.Failed, Run: "first", Seconds: 1.5},
	}))

	var list []tasks.Extraction
	for task := 1; task <= 6; task++ {
		list = append(list, tasks.Extraction{Task: task, Run: first.Run, Seconds: first.Seconds, Object: `{"energy": 4711}`})
	}
	replaced, err := d.SetExtracted(list, true)
	must(t, err)
	if want := []int{2, 3, 4, 5, 6}; !slices.Equal(replaced, want) {
		t.Errorf("left out the tasks %v, want %v", replaced, want)
	}
	if table := disktest.Read(path, tasks.TableName); strings.Count(table, ",4711,") != 1 {
		t.Errorf("the table does not have the value once:\n%s", table)
	}

	must(t, d.Close())
	if _, err := d.SetExtracted(list, true); !errors.Is(err, results.ErrClosed) {
		t.Errorf("after Close: %v, want ErrClosed", err)
	}

	d = open(t, path, "1-5")
	defer d.Close()
	first.Extracted = list[0].Object
	if got := d.Row(0); got != first {
		t.Errorf("the stored row is %+v, want %+v", got, first)
	}
}
