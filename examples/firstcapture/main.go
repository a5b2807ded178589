// Command firstcapture decides whether the player x, who is to move, can force the first capture. Under
// Zorilla, the workers share the search. Without a pool, the command searches sequentially.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/pilot/jel"
)

func main() {
	depth := flag.Int("depth", 3, "make a task of each position after this many moves")
	threads := flag.Int("threads", 1, "the number of tasks that a worker runs at a time")
	flag.Parse()
	if flag.NArg() == 0 || *depth < 0 || *threads < 1 {
		fmt.Fprintln(os.Stderr, "usage: firstcapture [-depth N] [-threads N] BOARD...")
		os.Exit(2)
	}
	if err := run(flag.Args(), *depth, *threads); err != nil && !errors.Is(err, jel.ErrTerminated) {
		fmt.Fprintln(os.Stderr, "firstcapture:", err)
		os.Exit(1)
	}
}

func run(texts []string, depth, threads int) error {
	var boards, tasks []game.Position
	for _, text := range texts {
		board, err := game.Parse(text)
		if err != nil {
			return err
		}
		boards = append(boards, board)
		tasks = append(tasks, board.Split(depth)...)
	}
	valueOf := game.Position.Solve
	if pool, err := jel.Open(); err == nil {
		if valueOf, err = share(pool, tasks, threads); err != nil {
			return err
		}
	} else if !errors.Is(err, jel.ErrNoPool) {
		return err
	}
	for i, board := range boards {
		fmt.Println(texts[i], board.Fold(depth, valueOf))
	}
	return nil
}

// share solves the tasks together with the other workers. It returns a function that yields the value of
// the next task on each call.
func share(pool *jel.Pool, tasks []game.Position, threads int) (func(game.Position) game.Value, error) {
	results, err := steal.Run(context.Background(), pool, steal.Program{
		Tasks:  len(tasks),
		Joined: func(jel.Event) int { return threads },
		Solve: func(task int) (int64, time.Duration) {
			began := time.Now()
			value := tasks[task].Solve()
			return value.Number(), time.Since(began)
		},
	})
	if err != nil {
		return nil, err
	}
	workers := make(map[steal.ID]bool)
	for _, r := range results {
		workers[r.By] = true
	}
	fmt.Fprintf(os.Stderr, "%d tasks solved by %d workers\n", len(results), len(workers))
	slices.SortFunc(results, func(a, b steal.Result) int { return a.Task - b.Task })
	return func(game.Position) game.Value {
		r := results[0]
		results = results[1:]
		return game.ValueOf(r.Value)
	}, nil
}
