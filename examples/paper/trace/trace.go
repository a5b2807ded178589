// Package trace holds one search of the real solver: the value of each task, and its time.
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

// Board returns the crosscut with which First Capture Go usually begins.
func Board() game.Position {
	p, err := game.Parse("..../.xo./.ox./....")
	if err != nil {
		panic(err) // a constant
	}
	return p
}

// recorded has a value and nanoseconds for each task whose position no earlier task has.
// "go run record.go" prints it.
//
//go:embed trace.txt
var recorded string

// Task is a task of the search.
type Task struct {
	Value int64
	Took  time.Duration
}

// Tasks returns the tasks, with their times multiplied by stretch.
func Tasks(stretch int) (tasks []Task) {
	lines, known := strings.NewReader(recorded), make(map[game.Position]Task)
	for _, p := range Board().Split(Depth) {
		t, ok := known[p]
		if !ok {
			if _, err := fmt.Fscanln(lines, &t.Value, &t.Took); err != nil {
				panic(err) // the file is part of the program
			}
			t.Took *= time.Duration(stretch)
			known[p] = t
		}
		tasks = append(tasks, t)
	}
	return tasks
}
