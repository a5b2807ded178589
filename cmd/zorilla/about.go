package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

func versionCommand(stdout *os.File) *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "show the version",
		Description: `Prints the version of Zorilla, the platform, and the version of Go.

Exit status: 0.`,
		Action: func(_ context.Context, c *cli.Command) error {
			if err := noArguments(c); err != nil {
				return err
			}
			return printVersion(stdout)
		},
	}
}

func printVersion(stdout *os.File) error {
	_, err := fmt.Fprintf(stdout, "zorilla %s %s/%s %s\n", version(), runtime.GOOS, runtime.GOARCH, runtime.Version())
	return err
}

// version returns the version of this program as its build recorded it.
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	v := info.Main.Version
	if v != "" && v != "(devel)" {
		return v
	}

	revision := ""
	modified := ""
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case "vcs.modified":
			if s.Value == "true" {
				modified = "+dirty"
			}
		}
	}
	if revision == "" {
		return "devel"
	}
	return "devel-" + revision + modified
}

// checkVersion returns an error if another version of Zorilla has started a run. A run of the Go API may have no
// version, and then passes.
func checkVersion(run record.RunInfo) error {
	if run.Version == "" || run.Version == version() {
		return nil
	}
	return usage("", "run %s was started by zorilla %s, but this is zorilla %s", run.Header.Run, run.Version, version())
}

// manCommand prints the manual page, which contains the --help text of all commands.
func manCommand(stdout *os.File) *cli.Command {
	return &cli.Command{
		Name:  "man",
		Usage: "print the manual page",
		Description: `Prints the --help text of all commands in the format of man(1).

Examples:
   zorilla man | man -l -
   zorilla man > ~/.local/share/man/man1/zorilla.1

Exit status: 0.`,
		Action: func(_ context.Context, c *cli.Command) error {
			if err := noArguments(c); err != nil {
				return err
			}
			return help.WriteMan(stdout, c.Root(), version())
		},
	}
}
