package process

import (
	"strings"
	"unicode"
)

// useViewName makes a launch name the working directory by the path of its view. A program would otherwise learn the
// other path from its own name or its arguments, and could not rename files between the two.
func (l *launch) useViewName() {
	view := l.view
	if view.Path == "" {
		return
	}

	renamePath := func(path string) string {
		if rest, ok := strings.CutPrefix(path, view.Real); ok {
			return view.Name + rest
		}
		return path
	}
	l.dir = renamePath(l.dir)
	l.program = renamePath(l.program)
	l.argv[0] = renamePath(l.argv[0])

	// An argument or a variable may be a line for a shell or a search path, in which the name would need quotes.
	isPlain := !strings.ContainsFunc(view.Name, isSpecial)
	renameAll := func(texts []string) {
		for i, text := range texts {
			isShellLine := i > 0 && texts[i-1] == "-c"
			isOnePath := !isShellLine && !strings.ContainsFunc(strings.Replace(text, "=", "", 1), isSpecial)
			if dir, ok := strings.CutPrefix(text, "PWD="); ok {
				texts[i] = "PWD=" + renamePath(dir)
			} else if isPlain || isOnePath {
				texts[i] = strings.ReplaceAll(text, view.Real, view.Name)
			}
		}
	}
	renameAll(l.argv[1:])
	renameAll(l.env)
	if !l.keep {
		renameAll(l.common)
	}
}

// isSpecial reports whether a character of a path may have a meaning for a shell or in a list.
func isSpecial(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-+@", r)
}
