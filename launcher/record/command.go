package record

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"
)

// MaskEnv returns a copy of a command line in which the values of --env variables are hidden, because they
// may be secrets.
func MaskEnv(command []string) []string {
	masked := slices.Clone(command)
	for i, arg := range masked {
		if name, value, ok := strings.Cut(strings.TrimLeft(arg, "-"), "="); ok && strings.HasPrefix(arg, "-") && name == "env" {
			masked[i] = arg[:len(arg)-len(value)] + maskValue(value)
		} else if i > 0 && (masked[i-1] == "--env" || masked[i-1] == "-env") {
			masked[i] = maskValue(arg)
		}
	}
	return masked
}

// maxCommand is the maximum recorded length of a command line, in bytes.
const maxCommand = 16 << 10

// ShortCommand truncates a command line to 16 KiB. It replaces the omitted arguments with their count.
func ShortCommand(command []string) []string {
	left := maxCommand
	for i, arg := range command {
		left -= len(arg) + 1
		if left < 0 {
			return append(slices.Clone(command[:i]), fmt.Sprintf("... (%d more)", len(command)-i))
		}
	}
	return command
}

func maskValue(kv string) string {
	if name, _, ok := strings.Cut(kv, "="); ok {
		return name + "=..."
	}
	return kv
}

// UserName returns the name of the user who runs this program.
func UserName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return cmp.Or(os.Getenv("USER"), os.Getenv("USERNAME"))
}
