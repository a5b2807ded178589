package main

import (
	"encoding/json"
	"io"
)

// jsonVersion is the field "v" of everything that a command prints with --json.
const jsonVersion = 1

// printJSONLine writes the result of a command as one line of JSON. With --json, a command writes nothing
// else to standard output. If it fails before it has a result, it writes nothing at all.
func printJSONLine(stdout io.Writer, result any) error {
	return json.NewEncoder(stdout).Encode(result)
}

// notNull returns a list whose JSON form is [] if it is empty.
func notNull[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
