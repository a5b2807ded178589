//go:build unix

package launcher_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher"
)

// This example runs a command at the user's sites, or on this machine, and prints its output.
func Example() {
	ctx := context.Background()
	session, err := launcher.Open(ctx, launcher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()

	job, err := session.Submit(ctx, launcher.Spec{Command: []string{"echo", "hello"}})
	if err != nil {
		log.Panic(err) // unlike Fatal, this closes the session
	}
	for event := range job.Events() {
		if output, ok := event.Data.(launcher.OutputWritten); ok {
			fmt.Printf("%s", output.Data)
		}
	}
	result, err := job.Wait()
	fmt.Println(result.Outcome, err)
	// Output:
	// hello
	// ok <nil>
}

// A sweep runs the command once for each value. Each task has a directory with its result files.
func ExampleSession_Submit_sweep() {
	ctx := context.Background()
	session, err := launcher.Open(ctx, launcher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()

	spec := launcher.Spec{Command: []string{"expr {} + $OFFSET > sum"}, Array: []string{"1-3"}}
	spec.Env = []string{"OFFSET=10"}
	job, err := session.Submit(ctx, spec)
	if err != nil {
		log.Panic(err)
	}
	result, err := job.Wait()
	if err != nil {
		log.Panic(err)
	}
	sum, err := os.ReadFile(filepath.Join(result.Out, "task-3", "sum"))
	if err != nil {
		log.Panic(err)
	}
	fmt.Printf("%s", sum)
	// Output: 13
}

func ExampleJob_Cancel() {
	ctx := context.Background()
	session, err := launcher.Open(ctx, launcher.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()

	job, err := session.Submit(ctx, launcher.Spec{Command: []string{"echo started; exec sleep 600"}})
	if err != nil {
		log.Panic(err)
	}
	for event := range job.Events() {
		if _, ok := event.Data.(launcher.OutputWritten); ok {
			job.Cancel()
		}
	}
	result, _ := job.Wait()
	fmt.Println(result.Outcome)
	// Output: interrupted
}

// A session can begin on this machine, and get a cluster later.
func ExampleSession_AddSite() {
	machines := launcher.Machines{Sites: []string{"local:"}}
	session, err := launcher.Open(context.Background(), launcher.Config{Machines: machines})
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()

	if err := session.AddSite("slurm+ssh://me@cluster.example.org"); err != nil {
		log.Print(err)
	}
}

// A program can be its own pilot. It then needs neither an installed zorilla nor Go.
func ExampleRunRole() {
	if status, ran := launcher.RunRole(os.Args); ran {
		os.Exit(status)
	}
	session, err := launcher.Open(context.Background(), launcher.Config{Self: true})
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
}
