package loginenv

// Ask starts a shell once, whatever the user's own is.
var Ask = (*Shells).ask

// Bash returns Shells for a user whose login shell is bash, whichever shell this user has.
func Bash() *Shells { return &Shells{shell: "/bin/bash"} }
