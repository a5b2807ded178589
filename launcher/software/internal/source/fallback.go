package source

import (
	"path/filepath"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
)

// FallbackOptions describe the command whose hosts may lack Java, Apptainer, programs or shared libraries.
type FallbackOptions struct {
	Calls       command.Calls // the command itself, followed by the commands that it may run
	Runtime     string        // the value of --runtime
	Dir         string        // absolute path of the command's directory
	Root        string        // absolute path of the project; empty if there is none
	LibraryPath string        // the value of LD_LIBRARY_PATH
	Executables []string      // local paths of executable files that are sent; a script may start any of them
	Cache       string        // cache directory; empty means the user's default
	Scripts     []string      // the paths, without symbolic links, of the scripts and makefiles that the command runs
	Typed       string        // the command's program as the user typed it; may be empty
	// InputPrograms lists the local paths of the programs that --input puts on the workers' PATH.
	InputPrograms []string
	// Untrusted limits the programs and shared libraries that the project can choose; see [Options.Untrusted].
	Untrusted project.Boundary
	// Local is set if all workers run on this machine, with the environment of this process.
	Local bool

	// WorkerPath returns the path of a local file in a worker's directory, and reports whether the file is sent.
	WorkerPath func(file string) (string, bool)
	Warn       func(string) // receives warnings for the user
}

// File is like [command.Call.File], but returns "" for a file that an untrusted project must not get.
func (o *FallbackOptions) File(call command.Call, word string) string {
	if file := call.File(word); file != "" && o.Untrusted.MayRead(file) {
		return file
	}
	return ""
}

// EnvironmentChanger matches the commands that may change PATH or LD_LIBRARY_PATH.
var EnvironmentChanger = lazyregexp.New(`^(module|ml|spack|source|\.|eval|conda|mamba|micromamba|sdk|apptainer|singularity)$`)

// MayRun reports whether the command may run a program whose base name satisfies match.
func (o *FallbackOptions) MayRun(match func(name string) bool) bool {
	for _, call := range o.Calls {
		for i, word := range call.Words {
			if word != "" && call.Starts(i) && match(filepath.Base(word)) {
				return true
			}
		}
	}
	return false
}
