// Command zorilla runs a command on every machine that you can log in to.
//
// It binds flags to a [workload.FullSpec], prints the events of the run, and exits with the run's status.
// Package frontend does everything else. Under the name zorilla-pilot this program is a pilot, so the
// local site needs no other program.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/help"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/launcher/slurm/commands"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

func main() { os.Exit(runMain(os.Args, os.Stdout, os.Stderr)) }

// runMain runs the program and returns its exit status. Args is [os.Args].
func runMain(args []string, stdout, stderr *os.File) int {
	if commands.IsCommand(args[0]) {
		hideSecrets(args, record.PublicCommand(args))
		return commands.Main(args, os.Stdin, stdout, stderr)
	}
	if status, ran := launcher.RunRole(args); ran {
		return status
	}

	app := newApp(stdout, stderr)
	hideSecrets(args, publicArguments(app, args))

	if err := process.CheckStartupLimit(); err != nil {
		return reportError(&usageError{err: err}, stderr)
	}
	slurm.RemoveFromPath()
	return reportError(runApp(context.Background(), app, args, stdout), stderr)
}

// reportError prints an error for the user and returns the exit status.
func reportError(err error, stderr io.Writer) int {
	message, status := explain(err)
	if message != "" {
		printLine(stderr, "%s", message)
	}
	return status
}

// printLine prints a message and its hints, for commands that have no [terminal.Screen].
func printLine(stderr io.Writer, format string, args ...any) {
	fmt.Fprintf(stderr, "zorilla: %s\n", terminal.Plain(fmt.Sprintf(format, args...)))
}

// explain returns the message and the exit status for the error of a command. The message is empty if
// there is nothing to print.
func explain(err error) (message string, status int) {
	if err == nil {
		return "", 0
	}
	if s, ok := errors.AsType[exitStatus](err); ok {
		return "", int(s)
	}

	message = record.PublicText(err.Error())
	if u, ok := errors.AsType[*usageError](err); ok {
		if u.help != "" && len(hint.Of(err).Hints()) == 0 {
			message = hint.Add(message, "see "+u.help+" --help")
		}
		return message, record.ExitUsage
	}
	if _, ok := errors.AsType[*frontend.UsageError](err); ok {
		return message, record.ExitUsage
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return message, f.status
	}
	return message, record.ExitSites
}

// exitStatus is an error that has already been reported. The program only has to exit with this status.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// statusOf returns the error that ends the program with a status.
func statusOf(status int) error {
	if status == 0 {
		return nil
	}
	return exitStatus(status)
}

// failure is an error with its own exit status. Errors without one exit with [record.ExitSites], the
// status for a failed site.
type failure struct {
	err    error
	status int
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// usageError is an error in the command line, or in a file that the command line names.
type usageError struct {
	err  error
	help string // the command whose --help is suggested
}

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// usage returns a usageError. If help is the name of a command, and the error gets no other hint, the user
// is referred to that command's --help.
func usage(help, format string, args ...any) error {
	return &usageError{fmt.Errorf(format, args...), help}
}

// withRunsHint adds a hint to an error about a missing or unknown run.
func withRunsHint(err error) error { return hint.Errorf(err, "list your runs with zorilla ps") }

// group puts commands under a heading of zorilla --help.
func group(heading string, commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Category = heading
	}
	return commands
}

func newApp(stdout, stderr *os.File) *cli.Command {
	commands := slices.Concat(
		group("Get started",
			runCommand(stdout, stderr),
			sitesCommand(stdout, stderr),
			exitOnQuit(planCommand(stdout)),
			exitOnQuit(helpCommand(stdout, stderr)),
		),
		group("Manage runs",
			exitOnQuit(psCommand(stdout, stderr)),
			exitOnQuit(logsCommand(stdout, stderr)),
			exitOnQuit(uiCommand(stdout, stderr)),
			exitOnQuit(reportCommand(stdout)),
			exitOnQuit(extractCommand(stderr)),
			attachCommand(stdout, stderr),
			exitOnQuit(cancelCommand(stderr)),
			updateCommand(stdout, stderr),
			rerunCommand(stdout, stderr),
			shellCommand(stdout, stderr),
			exitOnQuit(forwardCommand(stdout, stderr)),
			exitOnQuit(receiptCommand(stdout)),
		),
		group("Run many jobs on the same machines",
			upCommand(stdout, stderr),
			downCommand(stdout, stderr),
			exitOnQuit(inviteCommand(stdout, stderr)),
			joinCommand(stdout, stderr),
			slurmCommand(stdout, stderr),
		),
		group("Clean up",
			exitOnQuit(cleanCommand(stdout, stderr)),
			gcCommand(stdout, stderr),
		),
		group("Other commands",
			exitOnQuit(completionCommand(stdout)),
			exitOnQuit(manCommand(stdout)),
			exitOnQuit(versionCommand(stdout)),
			poolCommand(stdout, stderr),
			completeCommand(func() *cli.Command { return newApp(stdout, stderr) }, stdout),
		),
	)

	for _, c := range commands {
		help.Set(c, "zorilla", stdout)
	}

	app := &cli.Command{
		Name:            "zorilla",
		Usage:           "run a command on every machine you can log in to",
		HideHelpCommand: true,
		Commands:        commands,
		OnUsageError: func(_ context.Context, c *cli.Command, err error, _ bool) error {
			return usage(c.FullName(), "%s", help.FlagMistake(c, err))
		},
		ExitErrHandler:                func(context.Context, *cli.Command, error) {}, // runMain handles errors
		Writer:                        stdout,
		ErrWriter:                     stderr,
		CustomRootCommandHelpTemplate: appHelp,
		Flags:                         []cli.Flag{&cli.BoolFlag{Name: "version", Local: true, Usage: "show the version"}},
		Action: func(_ context.Context, c *cli.Command) error {
			word := c.Args().First()
			switch {
			case c.Bool("version"):
				return printVersion(stdout)
			case word != "":
				return usage("zorilla", "%s", hint.Add(fmt.Sprintf("unknown command %s", quoted.Path(word)), help.UnknownCommand(word, commands)))
			}
			_ = cli.ShowRootCommandHelp(c)
			return exitStatus(record.ExitUsage)
		},
	}

	// Subcommands do not inherit these settings.
	_ = app.Walk(func(c *cli.Command) error {
		c.DisableSliceFlagSeparator = true // do not split the values of list flags at commas
		c.StopOnNthArg = new(1)            // runApp moves the command's own flags before its arguments
		for _, f := range c.Flags {
			if list, ok := f.(*cli.StringSliceFlag); ok {
				list.Config.TrimSpace = true
			}
		}
		return nil
	})
	return app
}

const appHelp = `zorilla - {{.Usage}}

Usage:
   zorilla COMMAND [flags] [arguments]
{{$group := ""}}{{range .Commands}}{{if .Hidden}}{{continue}}{{end}}{{if ne .Category $group}}{{$group = .Category}}
{{$group}}:
{{end}}   {{printf "%-10s" .Name}} {{.Usage}}
{{end}}
"zorilla COMMAND --help" shows the flags of a command, and "zorilla help" lists
the topics of the guide. If you are new to Zorilla, run "zorilla help tutorial".
`

// noArguments returns an error if the command was given an argument.
func noArguments(c *cli.Command) error {
	if c.Args().Present() {
		return usage(c.FullName(), "unexpected argument %s", quoted.Path(c.Args().First()))
	}
	return nil
}

// openState opens the user's state directory.
func openState() (*record.State, error) {
	s, err := record.OpenState("")
	if err != nil {
		return nil, &failure{err, record.ExitUsage}
	}
	return s, nil
}
