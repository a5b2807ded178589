// Command replay is the worker for the paper's experiments on the testbed. It works like firstcapture, but
// instead of solving a task it sleeps for the task's duration in the trace.
//
//	replay STRETCH SITE=CORES...
//
// It prints a line when it joins the pool and a line when it ends. The second line includes the total time
// that it overslept and the total duration of its tasks. The leader writes the final results to
// results.json.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/examples/paper/trace"
	"github.com/zorilla-grid/zorilla/pilot/jel"
)

const usage = "usage: replay STRETCH SITE=CORES..."

func main() {
	if len(os.Args) < 3 {
		log.Fatal(usage)
	}
	cores := make(map[string]int)
	for _, arg := range os.Args[2:] {
		site, n, _ := strings.Cut(arg, "=")
		cores[site] = number(n)
	}
	if err := run(trace.Tasks(number(os.Args[1])), cores); err != nil && !errors.Is(err, jel.ErrTerminated) {
		log.Fatal(err)
	}
}

func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		log.Fatal(usage)
	}
	return n
}

func run(tasks []trace.Task, cores map[string]int) error {
	pool, err := jel.Open()
	if err != nil {
		return err
	}
	began := time.Now()
	var overslept, worked atomic.Int64
	results, err := steal.Run(context.Background(), pool, steal.Program{
		Tasks: len(tasks),
		Joined: func(e jel.Event) int {
			fmt.Println("joined", began.UnixNano(), e.Seq, e.Site)
			return max(1, cores[e.Site])
		},
		Solve: func(task int) (int64, time.Duration) {
			due := time.Now().Add(tasks[task].Took)
			time.Sleep(tasks[task].Took) //nolint:forbidigo // the sleep stands in for the work of the task
			overslept.Add(int64(time.Since(due)))
			worked.Add(int64(tasks[task].Took))
			return tasks[task].Value, tasks[task].Took
		},
	})
	fmt.Println("ended", time.Now().UnixNano(), overslept.Load(), worked.Load())
	if err != nil {
		return err
	}
	text, err := json.Marshal(results)
	return errors.Join(err, os.WriteFile("results.json", text, 0o644))
}
