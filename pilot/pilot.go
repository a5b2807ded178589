package pilot

import "github.com/zorilla-grid/zorilla/pilot/daemon"

// Main runs the program and returns its exit status. args[0] is the program's name.
func Main(args []string) int { return daemon.Main(args) }

// Answers reports whether a binary with the command line args should call [Main]. That is the case for
// zorilla-pilot and for its helper commands, such as srun.
func Answers(args []string) bool { return daemon.Answers(args) }
