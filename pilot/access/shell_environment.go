package access

import (
	"os"
	"slices"
	"strings"
)

// variableDelimiter encloses the name of a variable that the server expands. It is unambiguous because
// values cannot contain NUL.
const variableDelimiter = "\x00"

// EnvChanges returns the changes that a script has made to its environment, as a [command.Request.Env]
// for a host with a different environment. An addition to a list such as PATH becomes an addition
// to that host's list. Dirs are the names of variables that hold a directory which differs between
// hosts; paths below such a directory are translated.
func EnvChanges(before, now []string, dirs ...string) (changes []string) {
	old := make(map[string]string)
	for _, kv := range before {
		name, value, _ := strings.Cut(kv, "=")
		old[name] = value
	}

	var pairs []string
	for _, name := range dirs {
		if strings.Count(old[name], "/") > 1 { // skip a top-level directory such as /tmp
			pairs = append(pairs, old[name], variableDelimiter+name+variableDelimiter)
		}
	}
	paths := strings.NewReplacer(pairs...)

	for _, kv := range now {
		name, value, _ := strings.Cut(kv, "=")
		was, had := old[name]
		delete(old, name)
		if had && was == value {
			continue
		}
		if i := strings.Index(":"+value+":", ":"+was+":"); was != "" && i >= 0 {
			value = value[:i] + variableDelimiter + name + variableDelimiter + value[i+len(was):]
		}
		changes = append(changes, name+"="+paths.Replace(value))
	}

	for name := range old {
		changes = append(changes, name)
	}
	return changes
}

// applyEnvChanges returns this process's environment with the changes of [EnvChanges] applied.
func applyEnvChanges(changes []string) []string {
	env := os.Environ()
	for _, change := range changes {
		name, value, set := strings.Cut(change, "=")
		env = slices.DeleteFunc(env, func(kv string) bool { return strings.HasPrefix(kv, name+"=") })
		parts := strings.Split(value, variableDelimiter)
		for i := 1; i < len(parts); i += 2 {
			parts[i] = os.Getenv(parts[i])
		}
		value = strings.Join(parts, "")
		if len(parts) > 1 {
			// Drop empty entries at the ends: in a list such as PATH they mean the current directory.
			value = strings.Trim(value, ":")
		}
		if set {
			env = append(env, name+"="+value)
		}
	}
	return env
}
