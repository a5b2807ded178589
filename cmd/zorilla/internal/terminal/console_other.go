//go:build !windows

package terminal

import "os"

// prepareConsole reports whether a terminal supports the escape sequences that move the cursor. On this
// platform it always returns true; see also dumb.
func prepareConsole(*os.File) bool { return true }

// dumb reports whether TERM indicates a terminal without escape sequences.
func dumb() bool { return os.Getenv("TERM") == "dumb" || os.Getenv("TERM") == "" }
