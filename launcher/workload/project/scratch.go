package project

import (
	"cmp"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging"
)

var (
	// pathInText matches a colour code, or a word that may be a path, a path with a drive letter or a file URL.
	pathInText = lazyregexp.New(`\x1b\[[0-9;]*m|(?:file:/+)?(?:[A-Za-z]:)?[^\s\x1b\x60"'‘’“”()<>\[\]{}=:;,]+`)
	// inWorkerCopy matches an absolute path through [staging.ProjectDir], and captures the part below it.
	inWorkerCopy = lazyregexp.New(`^(?:file:|[A-Za-z]:)?[/\\].*?[/\\]+_[/\\]+_[/\\]+zorilla(?:[/\\]+(.*))?$`)
)

// RelativePaths returns a program's message with the paths in a worker's copy of the project made relative to the
// project. That copy is in a scratch directory, which no longer exists when the user reads the message.
func RelativePaths(text string) string {
	if !strings.Contains(text, path.Base(staging.ProjectDir)) {
		return text // a long log is slow to match
	}

	return pathInText.ReplaceAllStringFunc(text, func(word string) string {
		if m := inWorkerCopy.FindStringSubmatch(word); m != nil {
			return cmp.Or(m[1], ".")
		}
		return word
	})
}
