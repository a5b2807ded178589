// Goapi prints the numbers up to -n, each with its own /bin/echo, for BenchmarkFeatures:
//
//	goapi -n N -site URL [-set KEY=VALUE]... jobs    submits a job for each number
//	goapi -n N -site URL [-set KEY=VALUE]... sweep   submits one sweep
//	goapi -n N exec [PREFIX...]                      uses os/exec, on all cores
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/launcher"
)

func main() {
	var machines launcher.Machines
	count := flag.Int("n", 1, "the number of commands")
	site := flag.String("site", "local:", "the site")
	flag.Func("set", "a key of the site", func(setting string) error {
		machines.Set = append(machines.Set, setting)
		return nil
	})
	flag.Parse()
	machines.Sites = []string{*site}

	var err error
	switch flag.Arg(0) {
	case "jobs":
		var specs []launcher.Spec
		for i := range *count {
			specs = append(specs, launcher.Spec{Command: []string{"/bin/echo", strconv.Itoa(i + 1)}})
		}
		err = submit(machines, specs...)
	case "sweep":
		err = submit(machines, launcher.Spec{Command: []string{"/bin/echo", "{}"}, Array: []string{fmt.Sprint("1-", *count)}})
	case "exec":
		err = execute(*count, flag.Args()[1:])
	default:
		err = errors.New("want jobs, sweep or exec")
	}
	if err != nil {
		log.Fatal(err)
	}
}

// submit starts all jobs in one session, and waits for them. Their output is in their output directories.
func submit(machines launcher.Machines, specs ...launcher.Spec) (err error) {
	ctx := context.Background()
	session, err := launcher.Open(ctx, launcher.Config{Machines: machines})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, session.Close()) }()

	var jobs []*launcher.Job
	for _, spec := range specs {
		job, err := session.Submit(ctx, spec)
		if err != nil {
			return err
		}
		jobs = append(jobs, job)
	}

	for _, job := range jobs {
		_, err := job.Wait()
		if err != nil {
			return err
		}
	}
	return nil
}

// execute runs the commands after a prefix such as "ssh HOST". It stores each output in a file, as Zorilla does.
func execute(count int, prefix []string) error {
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i := range count {
		group.Go(func() error {
			number := strconv.Itoa(i + 1)
			argv := slices.Concat(prefix, []string{"/bin/echo", number})
			output, err := exec.Command(argv[0], argv[1:]...).Output()
			if err != nil {
				return err
			}
			return os.WriteFile("res/"+number+".stdout", output, 0o600)
		})
	}
	return group.Wait()
}
