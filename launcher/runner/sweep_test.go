package runner

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Tasks with the longest results become events that readers accept.
func TestSplitEnded(t *testing.T) {
	whole := record.TasksEnded{Site: "a", Host: "b"}
	result := strings.Repeat("<", tasks.MaxObject)
	for i := range wire.MaxEnded / 8 {
		whole.Tasks = append(whole.Tasks, record.TaskEnded{Task: i, Result: result})
	}
	next := 0
	for _, part := range splitEnded(whole) {
		line, err := json.Marshal(part)
		if err != nil || len(line) > 4<<20 || part.Site != "a" || part.Host != "b" {
			t.Fatalf("event of %d bytes from %q, %q: %v", len(line), part.Site, part.Host, err)
		}
		for _, task := range part.Tasks {
			if task.Task != next {
				t.Fatalf("got task %d, want %d", task.Task, next)
			}
			next++
		}
	}
	if next != len(whole.Tasks) {
		t.Errorf("got %d tasks, want %d", next, len(whole.Tasks))
	}
}
