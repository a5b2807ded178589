package record

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strings"
)

// MaskSecrets returns a copy of a command line without the values that may be secrets: those of --env
// variables, and the commands of --set setup=COMMAND.
func MaskSecrets(command []string) []string {
	return maskFlags(command, func(flag, value string) string {
		if holdsSecret(flag, value) {
			return maskValue(value)
		}
		return value
	})
}

// maskFlags returns a copy of a command line in which mask has replaced each word that may be the value of a flag.
func maskFlags(command []string, mask func(flag, value string) string) []string {
	masked := slices.Clone(command)
	for i, arg := range command {
		if flag, value, joined := strings.Cut(arg, "="); joined {
			masked[i] = flag + "=" + mask(flag, value)
		}
		if i > 0 {
			masked[i] = mask(command[i-1], masked[i])
		}
	}
	return masked
}

// holdsSecret reports whether the value of a flag, which has the form NAME=VALUE, may contain a secret.
func holdsSecret(flag, value string) bool {
	switch flag {
	case "--env", "-env":
		return true
	case "--set", "-set":
		key, _, _ := strings.Cut(value, "=")
		return strings.HasSuffix("."+strings.TrimSpace(key), ".setup")
	}
	return false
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
		return name + "=" + hidden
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
