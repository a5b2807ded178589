// Command api runs its arguments as a job of two workers, through Zorilla's Go API.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/zorilla-grid/zorilla/launcher"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, command []string) error {
	session, err := launcher.Open(ctx, launcher.Config{}) // uses the sites file, or this machine
	if err != nil {
		return err
	}
	defer session.Close()

	job, err := session.Submit(ctx, launcher.Spec{Command: command, Workers: 2})
	if err != nil {
		return err
	}
	for event := range job.Events() {
		switch e := event.Data.(type) {
		case launcher.OutputWritten:
			fmt.Printf("worker %d: %s", e.Rank, e.Data)
		case launcher.Warned:
			log.Println(e.Site, e.Text)
		}
	}
	result, err := job.Wait()
	if err != nil {
		return err
	}
	fmt.Println("results in", result.Out)
	return nil
}
