package record

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"
)

// MaskEnv returns a command line without the values that --env gives variables:
// they may be secrets.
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

// maxCommand is how much of a command line is written down, in bytes.
const maxCommand = 16 << 10

// ShortCommand cuts a command line that is longer than anybody reads, and says so.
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

// UserName says who runs this program.
func UserName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return cmp.Or(os.Getenv("USER"), os.Getenv("USERNAME"))
}
