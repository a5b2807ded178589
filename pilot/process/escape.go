package process

import "strings"

// escapePrefix precedes the name of each variable that [Escape] returns.
const escapePrefix = "ZORILLA_ESCAPED_"

// Escape returns the environment for a helper that starts a program with the environment env. The helper runs outside
// the program's sandbox or image, so variables such as LD_PRELOAD and GODEBUG must not affect it.
func Escape(env []string) []string {
	escaped := make([]string, len(env))
	for i, kv := range env {
		escaped[i] = escapePrefix + kv
	}
	return escaped
}

// Unescape is the inverse of [Escape]. It omits the variables that are not escaped.
func Unescape(escaped []string) []string {
	env := make([]string, 0, len(escaped))
	for _, kv := range escaped {
		if original, ok := strings.CutPrefix(kv, escapePrefix); ok {
			env = append(env, original)
		}
	}
	return env
}
