package literals

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// guessArgument records a path that a script gives to a program whose use of it is not known. The arguments of the command
// itself have their own rules.
func (t *trace) guessArgument(arg value) {
	if t.source == "" || !isPathLike(arg.element()) {
		return
	}
	for _, in := range t.inputsOf(arg) {
		isOwn := t.mayWrite[in.Pattern] || t.ofTasks[in.Pattern]
		if !in.IsUnclear && !isOwn && len(t.found.Guesses) < maxNames {
			t.found.Guesses = append(t.found.Guesses, in)
		}
	}
}

// isExclusion reports whether an argument is an option after which a program may get the files that it must not read.
func isExclusion(arg value) bool {
	option, _, _ := strings.Cut(arg.single(), "=")
	return strings.HasPrefix(option, "-") && hasAny(wordsOf(option), exclusionWords)
}

var exclusionWords = strings.Fields("x exclude except ignore omit skip without")

// addOwnPath records the path below the project that a text has in absolute form.
func (s *search) addOwnPath(text, source string) {
	_, rest, _ := strings.Cut(text, s.Root+"/")
	in := Input{Pattern: filepath.Join(s.Root, withWildcards(rest)), Source: source, IsTree: true}
	isBelowRoot := disk.IsInside(s.Root, fixedDir(in.Pattern)) && !strings.HasPrefix(in.Pattern, filepath.Join(s.Root, "*"))
	if isBelowRoot && len(s.found.OwnPaths) < maxTexts && !slices.Contains(s.found.OwnPaths, in) {
		s.found.OwnPaths = append(s.found.OwnPaths, in)
	}
}
