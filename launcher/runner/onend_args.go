package runner

import (
	"os"
	"strings"
)

// OnEndFlag is the name of the flag.
const OnEndFlag = "on-end"

// OnEndHidden stands for the command wherever a command line is shown or kept.
const OnEndHidden = "..."

// HideOnEnd replaces the command by [OnEndHidden] in the first n of [os.Args], and wipes it from what other
// users see of this process. Strings that share its memory are wiped too: clone them first.
func HideOnEnd(n int) {
	for i := 1; i < n; i++ {
		name, value, joined := strings.Cut(os.Args[i], "=")
		switch {
		case name != "-"+OnEndFlag && name != "--"+OnEndFlag:
		case joined:
			os.Args[i] = name + "=" + OnEndHidden
			wipe(value)
		case i+1 < n && os.Args[i+1] != OnEndHidden:
			i++
			wipe(os.Args[i])
			os.Args[i] = OnEndHidden
		}
	}
}
