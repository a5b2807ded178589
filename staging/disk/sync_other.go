//go:build !linux && !darwin

package disk

import (
	"os"
	"runtime"
)

func systemFlusher() flusher {
	return flusher{file: (*os.File).Sync, needsWriting: runtime.GOOS == "windows"}
}
