package onend

import (
	"os"
	"strings"
)

// Flag is the name of the flag.
const Flag = "on-end"

// Hidden stands for the command wherever a command line is shown or kept.
const Hidden = "..."

// Hide replaces the command by [Hidden] in the first n of [os.Args], and wipes it from what other
// users see of this process. Strings that share its memory are wiped too: clone them first.
func Hide(n int) {
	for i := 1; i < n; i++ {
		name, value, joined := strings.Cut(os.Args[i], "=")
		switch {
		case name != "-"+Flag && name != "--"+Flag:
		case joined:
			os.Args[i] = name + "=" + Hidden
			wipe(value)
		case i+1 < n && os.Args[i+1] != Hidden:
			i++
			wipe(os.Args[i])
			os.Args[i] = Hidden
		}
	}
}
