package software

import (
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// LargeBytes is the size at which a rough estimate stops counting. It also stands for anything that is assumed to be large.
const LargeBytes = source.LargeBytes

// RoughSize estimates the bytes that a host at the named site installs, up to [LargeBytes]. Unlike [Layer.Plan], it needs
// no network and resolves no versions. It ignores the cache, so that every run of a job gets the same result. Fallbacks
// such as a Java runtime do not count, because most hosts do not need them.
func (list List) RoughSize(site string) (bytes int64) {
	for _, l := range list.UsedAt(site).ToInstall() {
		bytes += l.roughSize()
	}
	return min(bytes, LargeBytes)
}

func (l *Layer) roughSize() (bytes int64) {
	// This is a guess by kind. Images, and the environments of conda, pixi, R and Julia, bring their own interpreters and
	// system libraries. Their size is known only after a solver or a registry has been asked.
	if l.Programs == AnyProgram {
		return LargeBytes
	}

	for _, dir := range l.Dirs {
		bytes += RoughSizeOf(dir)
	}
	if s, ok := l.source.(source.Guesser); ok {
		bytes += s.GuessSize()
	}
	return bytes
}

// RoughSizeOf returns the bytes in a local file or directory, up to [LargeBytes]. What cannot be read does not count.
func RoughSizeOf(path string) int64 { return localfs.SizeUpTo(path, LargeBytes) }
