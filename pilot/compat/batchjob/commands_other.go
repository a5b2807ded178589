//go:build !unix

package batchjob

// commands is empty on this system, because job scripts need Unix.
var commands map[string]command
