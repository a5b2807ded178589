package terminal

import (
	"os"

	"golang.org/x/sys/windows"
)

// prepareConsole enables the escape sequences for cursor movement and colours, and reports whether it
// succeeded. Consoles before Windows 10 do not support them.
func prepareConsole(f *os.File) bool {
	var mode uint32
	h := windows.Handle(f.Fd())
	if windows.GetConsoleMode(h, &mode) != nil {
		return false
	}
	const sequences = windows.ENABLE_PROCESSED_OUTPUT | windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING
	return mode&sequences == sequences || windows.SetConsoleMode(h, mode|sequences) == nil
}

// dumb reports whether TERM indicates a terminal without escape sequences. An empty TERM does not count,
// because Windows consoles do not set it.
func dumb() bool { return os.Getenv("TERM") == "dumb" }
