// Package trace contains a recorded search of the real solver: the value and the duration of each task.
package trace

import (
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
)

// Depth is the number of moves after which each position is a task.
const Depth = 5

// Board returns the usual opening position of First Capture Go, which is called the crosscut.
func Board() game.Position {
	p, err := game.Parse("..../.xo./.ox./....")
	if err != nil {
		panic(err) // the board is a constant
	}
	return p
}

// recorded has a line for each distinct position, in the order of the tasks, with the position's
// value and its duration in nanoseconds. "go run record.go" prints it.
//
//go:embed trace.txt
var recorded string

// Task is a task of the search.
type Task struct {
	Value int64
	Took  time.Duration
}

// Tasks returns the tasks of the search, with their durations multiplied by stretch.
func Tasks(stretch int) (tasks []Task) {
	lines := strings.NewReader(recorded)
	known := make(map[game.Position]Task)
	for _, p := range Board().Split(Depth) {
		t, ok := known[p]
		if !ok {
			if _, err := fmt.Fscanln(lines, &t.Value, &t.Took); err != nil {
				panic(err) // the file is embedded, so it cannot be invalid
			}
			t.Took *= time.Duration(stretch)
			known[p] = t
		}
		tasks = append(tasks, t)
	}
	return tasks
}
