package staging

import (
	"strconv"
	"strings"
)

// escapeSuffix is appended to the name of a result file that would collide with the files of a worker's
// stdout and stderr.
const escapeSuffix = ".file"

// isReserved reports whether a top-level file name collides with the files of a worker's output streams.
// Those are names such as stdout or stderr.start-1, followed by [escapeSuffix] any number of times. It
// ignores case, as some file systems do.
func isReserved(top string) bool {
	top = strings.ToLower(strings.ToUpper(top))
	for strings.HasSuffix(top, escapeSuffix) {
		top = strings.TrimSuffix(top, escapeSuffix)
	}
	stream, _, _ := strings.Cut(top, ".start-")
	return stream == "stdout" || stream == "stderr"
}

// ResultName returns the path that a program's file has among the results. The results share a directory
// with the output streams, so stdout becomes stdout.file, and stdout.file becomes stdout.file.file.
func ResultName(name string) string {
	top, _, _ := strings.Cut(name, "/")
	if !isReserved(top) {
		return name
	}
	return top + escapeSuffix + name[len(top):]
}

// OriginalName is the inverse of [ResultName].
func OriginalName(name string) string {
	top, _, _ := strings.Cut(name, "/")
	if !isReserved(top) {
		return name
	}
	return strings.TrimSuffix(top, escapeSuffix) + name[len(top):]
}

// OutsideLevels is the number of directories above a working directory whose new files are results.
const OutsideLevels = 3

// OutsideName returns the top-level directory of the results that holds the files which a program wrote level
// directories above its working directory. The level is between 1 and [OutsideLevels].
func OutsideName(level int) string {
	if level == 1 {
		return "zorilla-outside"
	}
	return "zorilla-outside-" + strconv.Itoa(level)
}

// OutsidePath reports whether a result is in a directory [OutsideName], or is that directory. It returns the
// result's path relative to the working directory, such as ../results/model.
func OutsidePath(resultName string) (relativePath string, ok bool) {
	top, _, _ := strings.Cut(resultName, "/")
	for level := 1; level <= OutsideLevels; level++ {
		if top == OutsideName(level) {
			return strings.Repeat("../", level-1) + ".." + resultName[len(top):], true
		}
	}
	return "", false
}

// UnmatchedName is the directory among the results for the files of [Selection.KeepUnmatched].
const UnmatchedName = "zorilla-unmatched"

// IsSetAside reports whether a result is at or below [UnmatchedName] or an [OutsideName]. No output glob has selected
// it, and it must never be put into the user's project.
func IsSetAside(resultName string) bool {
	top, _, _ := strings.Cut(resultName, "/")
	_, isOutside := OutsidePath(top)
	return isOutside || top == UnmatchedName
}
