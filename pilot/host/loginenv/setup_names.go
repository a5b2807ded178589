package loginenv

import (
	"slices"
	"strings"
)

// SetupNames reports whether the lines of a site's setup assign, export or unset a variable. That shows the user's choice even
// if the value stays the same. The scripts and modules that the lines load are not examined.
func SetupNames(lines []string, name string) bool {
	isSeparator := func(c rune) bool { return strings.ContainsRune(";&|\n", c) }
	isAssignment := func(word string) bool { return strings.HasPrefix(word, name+"=") }

	for command := range strings.FieldsFuncSeq(strings.Join(lines, "\n"), isSeparator) {
		words := strings.Fields(command)
		if len(words) == 0 {
			continue
		}
		takesNames := slices.Contains([]string{"export", "setenv", "unset", "unsetenv"}, words[0])
		hasName := slices.Contains(words, name) || slices.ContainsFunc(words, isAssignment)
		if isAssignment(words[0]) || (takesNames && hasName) {
			return true
		}
	}
	return false
}
