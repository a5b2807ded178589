//go:build !linux

package workload

import (
	"os"
	"time"
)

// Only Linux can copy the data in a pipe without consuming it. Elsewhere, every pipe counts as open and as having data,
// except that getsData gives no evidence for a refusal.

func isOpenForWriting(*os.File) bool              { return false }
func awaitData(*os.File) bool                     { return true }
func getsData(*os.File, time.Duration) bool       { return false }
func awaitPipe(*os.File, time.Duration) pipeState { return pipeState{hasData: true} }
func copyOfPipe(*os.File) *os.File                { return nil }
