package command

import (
	"errors"
	"io"
	"os"

	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Stub describes a process on the host that represents a command in a container or a virtual machine. The command
// gets the stub's variables, umask and signals, and the stub ends as the command does. So the pilot can treat the stub
// like any other worker.
//
// A stub is not confined, and an image chooses some of the variables. The stub's environment must therefore come
// from [process.Escape]. Other variables do not reach the command.
type Stub struct {
	Argv []string
	// Dir is the directory in which the command starts. The server creates it if necessary. Empty means the stub's
	// working directory.
	Dir string
	// Discarded is the path of an existing report file of package discarded, or empty. The stub adds the files that
	// the command has left in its temporary root directory.
	Discarded string
}

// Args returns s as arguments for the stub's process, which passes them to [ParseStub].
func (s Stub) Args() []string { return append([]string{s.Dir, s.Discarded}, s.Argv...) }

// ParseStub is the inverse of [Stub.Args].
func ParseStub(args []string) (Stub, error) {
	if len(args) < 3 {
		return Stub{}, errors.New("no program given")
	}
	return Stub{Dir: args[0], Discarded: args[1], Argv: args[2:]}, nil
}

// Run runs the command with the attributes of this process, whose output streams replace those of c. The
// caller should close conn, clean up, and then call [Exit.Imitate].
func (s Stub) Run(conn io.ReadWriter, c Client) (exit Exit, err error) {
	r := Request{
		Argv:          s.Argv,
		Env:           process.Unescape(os.Environ()),
		Dir:           s.Dir,
		Umask:         disk.ProcessUmask(),
		FindDiscarded: s.Discarded != "",
	}
	if r.Dir == "" {
		if r.Dir, err = os.Getwd(); err != nil {
			return Exit{}, err
		}
	}

	c.Stdout = os.Stdout
	c.Stderr = os.Stderr
	exit, err = c.Run(conn, r)

	if len(exit.Discarded) > 0 && r.FindDiscarded {
		// The list only causes a warning, so an error must not change the command's result.
		if report, err := os.OpenFile(s.Discarded, os.O_WRONLY|os.O_APPEND, 0); err == nil {
			_, _ = report.Write(exit.Discarded)
			report.Close()
		}
	}
	return exit, err
}
