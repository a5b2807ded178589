package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// errViolated is returned when a simulation violated an invariant.
var errViolated = errors.New("the simulation violated an invariant or expectation")

// measured holds the measurements that are printed with the result of a simulation.
type measured struct {
	Wall  float64 `json:"wall_s"`
	Bytes int64   `json:"bytes_per_idle_node"`
}

func runCommand(stdout, stderr io.Writer) *cli.Command {
	return &cli.Command{
		Name:  "run",
		Usage: "run one simulation; exit with status 1 if it violates an invariant",
		Description: "Without --scenario, the sites, jobs and faults are random. The simulation runs until all jobs and the session\n" +
			"have ended. A scenario is a file or one of these built-in names: " + strings.Join(sim.Scenarios(), ", ") + ".",
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "nodes", Value: 200, Usage: "number of nodes, including the launcher and the hubs"},
			&cli.IntFlag{Name: "seconds", Value: 120, Usage: "virtual seconds during which jobs are submitted and faults happen"},
			&cli.Uint64Flag{Name: "seed", Value: 1, Usage: "random seed of the first run"},
			&cli.Uint64Flag{Name: "seeds", Value: 1, Usage: "number of runs, with consecutive seeds"},
			&cli.BoolFlag{Name: "calm", Usage: "inject no faults"},
			&cli.StringFlag{Name: "rtt", Usage: "read the square matrix of round-trip times between sites from `FILE` (default: a synthetic matrix)"},
			&cli.StringFlag{Name: "unit", Value: "ms", Usage: "unit of the times in the matrix: ms or s"},
			&cli.StringFlag{Name: "scenario", Usage: "run the scenario in `FILE`; excludes --nodes, --seconds, --seeds, --calm and --rtt"},
			&cli.BoolFlag{Name: "json", Usage: "print each result as one line of JSON"},
			&cli.BoolFlag{Name: "log", Usage: "log events to standard error"},
			&cli.StringFlag{Name: "dot", Usage: "write the overlay at the end of the last job to `FILE`, in Graphviz format"},
			&cli.StringFlag{Name: "svg", Usage: "write the overlay at the end of the last job to `FILE`, as an SVG picture"},
		}, traceFlag()),
		Action: func(_ context.Context, c *cli.Command) error { return run(c, stdout, stderr) },
	}
}

func run(c *cli.Command, stdout, stderr io.Writer) error {
	if c.Args().Present() {
		return fmt.Errorf("run: unexpected argument %q", c.Args().First())
	}
	// A simulation allocates many short-lived objects in one goroutine. Use more memory so that the
	// garbage collector runs less often.
	defer debug.SetGCPercent(debug.SetGCPercent(300))

	trace, err := openTrace(c)
	if err != nil {
		return err
	}
	defer trace.abandon()

	var log func(mono.Instant, string)
	if c.Bool("log") {
		log = func(now mono.Instant, text string) { fmt.Fprintf(stderr, "%9.3f %s\n", now.Elapsed().Seconds(), text) }
	}

	if c.String("scenario") != "" {
		err = play(c, stdout, stderr, log, trace)
	} else {
		err = runSeeds(c, stdout, stderr, log, trace)
	}
	return errors.Join(err, trace.close())
}

// idleBytes returns the memory use of an idle node. The first call takes a second or two.
var idleBytes = sync.OnceValue(func() int64 { return sim.IdleBytes(100) })

func runSeeds(c *cli.Command, stdout, stderr io.Writer, log func(mono.Instant, string), trace *trace) error {
	cfg := sim.Config{Nodes: c.Int("nodes"), Seconds: c.Int("seconds"), Calm: c.Bool("calm"), Log: log, Trace: trace.message()}
	if c.String("rtt") != "" {
		m, err := matrix(c)
		if err != nil {
			return err
		}
		cfg.RTTFlags = fmt.Sprintf("--rtt %s --unit %s", c.String("rtt"), c.String("unit"))
		cfg.RTT = m
	}

	var failed error
	for i := range c.Uint64("seeds") {
		cfg.Seed = c.Uint64("seed") + i
		began := time.Now()
		r, err := sim.Run(cfg)
		if err != nil {
			return err
		}
		m := measured{time.Since(began).Seconds(), idleBytes()}

		if c.Bool("json") {
			err = json.NewEncoder(stdout).Encode(struct {
				sim.Result
				measured
			}{r, m})
		} else {
			show(stdout, r, m)
		}
		if err = errors.Join(err, draw(c, r.Overlay)); err != nil {
			return err
		}

		if len(r.Violations) > 0 {
			fmt.Fprintln(stderr, "hint: replay it with", cfg.Command())
			failed = errViolated
		}
	}
	return failed
}

// play runs a scenario from a file, or one that is built in.
func play(c *cli.Command, stdout, stderr io.Writer, log func(mono.Instant, string), trace *trace) error {
	for _, name := range []string{"nodes", "seconds", "calm", "rtt", "seeds"} {
		if c.IsSet(name) {
			return fmt.Errorf("--%s cannot be combined with --scenario", name)
		}
	}

	file := c.String("scenario")
	text, ok := sim.BuiltIn(file)
	if !ok {
		b, err := os.ReadFile(file)
		if err != nil {
			return hint.Errorf(fmt.Errorf("read scenario: %w", err), "pass a file or a built-in name to --scenario: %s", strings.Join(sim.Scenarios(), ", "))
		}
		text = string(b)
	}

	s, err := sim.ParseScenario(file, text)
	if err != nil {
		return err
	}
	if c.IsSet("seed") {
		s.Override(c.Uint64("seed"))
	}

	began := time.Now()
	out := s.Play(log, trace.message())
	m := measured{time.Since(began).Seconds(), idleBytes()}

	if c.Bool("json") {
		err = json.NewEncoder(stdout).Encode(struct {
			sim.Outcome
			measured
		}{out, m})
	} else {
		show(stdout, out.Result, m)
		for _, r := range out.Recoveries {
			fmt.Fprintf(stdout, "  %d nodes with %d workers killed at %.1f s: losses detected after %.2f to %.2f s, half of the workers running again after %.2f s and all after %.2f s, %d adverts\n",
				r.Nodes, r.Workers, r.At, r.FirstSeen, r.Seen, r.Half, r.Replaced, r.Adverts)
		}
		for _, line := range out.Report {
			fmt.Fprintln(stdout, " ", line)
		}
	}
	if err = errors.Join(err, draw(c, out.Overlay)); err != nil {
		return err
	}

	if len(out.Violations) > 0 {
		fmt.Fprintf(stderr, "hint: replay it with go run ./cmd/zorilla-sim run --scenario %s --seed %d\n", file, s.Seed())
		return errViolated
	}
	return nil
}

// draw writes the pictures of the overlay that --dot and --svg request.
func draw(c *cli.Command, o *sim.Overlay) error {
	for flag, f := range map[string]func() string{"dot": o.Dot, "svg": o.SVG} {
		if name := c.String(flag); name != "" {
			if err := os.WriteFile(name, []byte(f()), 0o644); err != nil {
				return fmt.Errorf("write the overlay: %w", err)
			}
		}
	}
	return nil
}

// show prints a result in human-readable form.
func show(w io.Writer, r sim.Result, m measured) {
	fmt.Fprintf(w, "seed %d: digest %s, %d nodes, %d events, %d messages, %d faults, %.0f virtual seconds in %.1f s, %d bytes per idle node\n",
		r.Seed, r.Digest, r.Nodes, r.Events, r.Messages, r.Faults, r.Virtual, m.Wall, m.Bytes)
	for _, j := range r.Jobs {
		what := "workers"
		if j.Sweep {
			what = "tasks"
		}
		fmt.Fprintf(w, "  job %s: %d of %d %s done, %d attempts lost, %s (exit %d) after %.1f s\n",
			j.ID, j.Done, j.Want, what, j.Lost, j.Outcome, j.Exit, j.Seconds)
	}

	var kinds []string
	for name := range r.Kinds {
		kinds = append(kinds, name)
	}
	slices.Sort(kinds)
	for i, name := range kinds {
		kinds[i] = fmt.Sprintf("%d %s", r.Kinds[name], name)
	}
	fmt.Fprintf(w, "  %s\n", strings.Join(kinds, ", "))

	for _, v := range r.Violations {
		fmt.Fprintln(w, "  VIOLATION:", v)
	}
}
