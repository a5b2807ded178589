package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// traceFlag returns the --trace flag, which [openTrace] reads.
func traceFlag() cli.Flag {
	return &cli.StringFlag{Name: "trace", Usage: "write every message to `FILE` as a line of JSON with time, from, to, kind and bytes"}
}

// trace writes the messages of a simulation to a file. A nil *trace writes nothing.
type trace struct {
	file *os.File
	buf  *bufio.Writer
	enc  *json.Encoder
	err  error
}

// openTrace creates the file that --trace names. It returns nil without that flag.
func openTrace(c *cli.Command) (*trace, error) {
	if c.String("trace") == "" {
		return nil, nil
	}
	f, err := os.Create(c.String("trace"))
	if err != nil {
		return nil, fmt.Errorf("create trace file: %w", err)
	}
	t := &trace{file: f, buf: bufio.NewWriterSize(f, 1<<20)}
	t.enc = json.NewEncoder(t.buf)
	return t, nil
}

// message returns the callback that records each message of a simulation, or nil if t is nil.
func (t *trace) message() func(sim.Message) {
	if t == nil {
		return nil
	}
	return func(m sim.Message) {
		if t.err == nil {
			t.err = t.enc.Encode(m)
		}
	}
}

// close flushes and closes the file. It returns an error if any write failed.
func (t *trace) close() error {
	if t == nil {
		return nil
	}
	if err := errors.Join(t.err, t.buf.Flush(), t.file.Close()); err != nil {
		return fmt.Errorf("write trace file: %w", err)
	}
	return nil
}

// abandon closes the file without flushing it, after a failed run. It has no effect after close.
func (t *trace) abandon() {
	if t != nil {
		t.file.Close()
	}
}
