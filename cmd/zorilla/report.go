package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/web"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const reportHelp = `Writes report.html in the run's output directory, and prints its path. The file has the views
of "zorilla ui", is smaller than 2 MB, and needs no server and no network. It contains the
command, host names and some output of the tasks. RUN defaults to the newest run here, which may
still be running. Any run of a sweep gives its present results. For details, run
"zorilla help page".

Examples:
   zorilla report
   zorilla report -o sweep.html ab12cd34
   zorilla report --json | jq .tasks.failures

Exit status: 0; 2 if there is no such run, or the file cannot be written.`

func reportCommand(stdout *os.File) *cli.Command {
	return &cli.Command{
		Name:        "report",
		Usage:       "save the web page of a run as one file",
		UsageText:   "[flags] [RUN]",
		Description: reportHelp,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Usage: "write to `FILE`; - is standard output"},
			&cli.BoolFlag{Name: "json", Usage: "print the data of the report as one line of JSON"},
		},
		Action: func(ctx context.Context, c *cli.Command) error { return writeReport(ctx, c, stdout) },
	}
}

func writeReport(ctx context.Context, c *cli.Command, stdout *os.File) error {
	if c.NArg() > 1 {
		return usage(c.FullName(), "expected at most one RUN")
	}

	state, err := openStateForDisplay(c)
	if err != nil {
		return err
	}
	info, err := chosenRun(c, state)
	if err != nil {
		return err
	}

	run, err := view.Open(state, info.Header.Run)
	if err == nil {
		err = run.Update(ctx, 0)
	}
	if err != nil {
		return err
	}

	var name string
	var content []byte
	if c.Bool("json") {
		name = "-"
		content, err = web.Encode(run.Snapshot(ctx, web.ReportRows))
	} else {
		name = "report.html"
		content, err = web.Report(ctx, run)
	}
	if err != nil {
		return err
	}
	write := func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}

	path := c.String("output")
	if cmp.Or(path, name) == "-" {
		return write(stdout)
	}

	if path == "" {
		path = filepath.Join(run.Overview(0).Out, name) // the current directory, if the output directory is gone
		err = replaceReport(path, write)
	} else {
		err = writeFile(path, os.O_TRUNC, write)
	}
	if err != nil {
		return hint.Errorf(usage("", "cannot write the report: %w", err), "choose another file with --output FILE")
	}

	_, err = fmt.Fprintln(stdout, filepath.Clean(terminal.ShortPath(path)))
	return err
}

func writeFile(path string, flags int, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|flags, 0o666)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// replaceReport writes a report to a path that the user has not chosen. It replaces only an earlier report, and
// never writes through a link.
func replaceReport(path string, write func(io.Writer) error) error {
	temp := path + "." + rand.Text()
	defer os.Remove(temp)
	if err := writeFile(temp, os.O_EXCL, write); err != nil {
		return err
	}
	if _, err := os.Lstat(path); err == nil && reportStart(path) != reportStart(temp) {
		return fmt.Errorf("%s exists, and is not a report", path)
	}
	return os.Rename(temp, path)
}

// reportStart returns the first bytes of a file, which are the same in all reports.
func reportStart(path string) (start [110]byte) {
	f, err := os.OpenFile(path, disk.ReadFlags, 0)
	if err == nil {
		_, _ = io.ReadFull(f, start[:]) // a file that is shorter, or cannot be read, is not a report
		f.Close()
	}
	return start
}
