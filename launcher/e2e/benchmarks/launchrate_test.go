package benchmarks_test

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// launchRate is the number of processes per second that were started, waited for and cleaned up.
type launchRate struct {
	Supervised float64 // with a supervisor: own working directory, guard, and both streams read to the end
	Bare       float64 // with the same number of goroutines that call exec.Command(...).Run()
}

// Ratio returns the supervised rate divided by the bare rate.
func (r launchRate) Ratio() float64 { return r.Supervised / r.Bare }

// measureLaunches measures both rates on this machine, with n launches of the program true for each,
// cfg.Slots at a time. The two methods alternate in short rounds, so that other load on the machine
// affects both. The median round counts, which excludes the start of the guards.
func measureLaunches(ctx context.Context, cfg process.Config, n int) (launchRate, error) {
	sup, err := process.Open(cfg)
	if err != nil {
		return launchRate{}, err
	}
	defer sup.Close()
	program, err := exec.LookPath("true")
	if err != nil {
		return launchRate{}, fmt.Errorf("measure launches: %w", err)
	}
	supervised := func(slot, i int) error {
		id := strconv.Itoa(slot) + "-" + strconv.Itoa(i)
		sb, err := sup.NewWorkDir(slot, id)
		if err != nil {
			return err
		}
		p, err := sup.Start(ctx, process.Spec{Slot: slot, ID: id, Argv: []string{program}})
		if err != nil {
			return err
		}
		defer p.Stderr.Close()
		defer p.Stdout.Close()
		var wg sync.WaitGroup
		wg.Go(func() { io.Copy(io.Discard, p.Stderr) })
		io.Copy(io.Discard, p.Stdout)
		wg.Wait()
		if e := p.Exit(); !e.Success() {
			return fmt.Errorf("%s: %v", program, e)
		}
		return sb.Remove()
	}
	bare := func(int, int) error { return exec.CommandContext(ctx, program).Run() }

	var supervisedTimes, bareTimes []time.Duration
	const round = 25 // launches per slot and round
	done := 0
	for done < n {
		for _, way := range []struct {
			f func(slot, i int) error
			t *[]time.Duration
		}{{bare, &bareTimes}, {supervised, &supervisedTimes}} {
			errs := make([]error, cfg.Slots)
			var wg sync.WaitGroup
			start := time.Now()
			for s := range cfg.Slots {
				wg.Go(func() {
					for i := range round {
						if errs[s] = way.f(s, done+i); errs[s] != nil {
							return
						}
					}
				})
			}
			wg.Wait()
			*way.t = append(*way.t, time.Since(start))
			for _, err := range errs {
				if err != nil {
					return launchRate{}, fmt.Errorf("measure launches: %w", err)
				}
			}
		}
		done += round * cfg.Slots
	}
	perSecond := func(times []time.Duration) float64 {
		slices.Sort(times)
		return float64(round*cfg.Slots) / times[len(times)/2].Seconds()
	}
	return launchRate{Supervised: perSecond(supervisedTimes), Bare: perSecond(bareTimes)}, nil
}
