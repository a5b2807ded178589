package loginenv

// Query starts the given shell once and returns its environment.
var Query = (*Shells).query

// Bash returns Shells that use bash in place of the current user's login shell.
func Bash() *Shells { return &Shells{shell: "/bin/bash"} }

// SetupError is the error of a setup line that has failed.
type SetupError = setupError

// Errors of Environment.
var (
	ErrNotInteractive = errNotInteractive
	ErrNoEnvironment  = errNoEnvironment
)
