//go:build !unix

package batchjob

// Job scripts need Unix.
var commands map[string]command
