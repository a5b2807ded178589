package main

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/selector"
)

// hideSecrets makes the process list, which other users can read, show public instead of args. Args must be [os.Args].
// Its elements keep their text, but it must not have been copied, because the memory of the old strings is overwritten.
func hideSecrets(args, public []string) {
	if runtime.GOOS == "windows" {
		return // other users cannot see the arguments
	}

	for i, arg := range args {
		if arg == public[i] {
			continue
		}
		shown := []byte(public[i] + strings.Repeat(" ", len(arg))) // an argument cannot change its length
		args[i] = strings.Clone(arg)
		copy(unsafe.Slice(unsafe.StringData(arg), len(arg)), shown)
	}
}

// publicArguments returns a command line of zorilla without the texts that may be secrets.
func publicArguments(app *cli.Command, args []string) []string {
	program := len(args) - len(programOf(app, args))
	return slices.Concat(record.PublicCommand(args[:program]), record.PublicCommand(args[program:]))
}

// programOf returns the user's program with its arguments, which end a command line of zorilla.
func programOf(app *cli.Command, args []string) []string {
	c, end := namedCommand(app, args)
	line := splitFlags(c, args[end:])
	arguments := line.arguments
	if c.Name == "rerun" && line.separator == nil {
		dashes := slices.Index(arguments, "--")
		if dashes > 1 && selector.Resembles(arguments[dashes-1]) {
			return arguments[dashes+1:]
		}
	}

	switch c.Name {
	case "run", "plan", "slurm":
		return arguments
	case "shell", "rerun", "extract": // the first argument is the run
		return arguments[min(1, len(arguments)):]
	}
	return nil
}

// commandLine returns the command line of this process as it is shown and recorded.
func commandLine() []string {
	public := publicArguments(newApp(os.Stdout, os.Stderr), os.Args)
	return append([]string{"zorilla"}, public[1:]...)
}
