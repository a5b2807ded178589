// Package long marks the tests that run only in the long suites. The script .ci/suites has the table of those
// suites, and runs them with ZORILLA_LONG set.
//
// Every long test must belong to a suite. A plain go test checks that when it skips the test.
package long

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Enabled reports whether long tests run.
func Enabled() bool { return os.Getenv("ZORILLA_LONG") != "" }

// Amount returns long if long tests run, and usual otherwise. Simulations use it for their size or their
// number of seeds.
func Amount[T any](usual, long T) T {
	if Enabled() {
		return long
	}
	return usual
}

// Require skips the test unless long tests run. It fails instead if no suite would run the test.
// It never skips a benchmark, because benchmarks run only on request.
func Require(t testing.TB) {
	t.Helper()
	if _, benchmark := t.(*testing.B); benchmark || Enabled() {
		return
	}

	table, pkg, err := readTable()
	if err != nil { // the test binary runs outside of a checkout
		t.Skip("a long test: set ZORILLA_LONG=1")
	}
	suite := suiteOf(table, pkg, t.Name())
	if suite == "" {
		t.Fatalf("no suite runs this long test of %s; add it to the table in .ci/suites", pkg)
	}
	t.Skipf("a long test: run .ci/suites %s", suite)
}

// readTable returns the text of .ci/suites, and the working directory as that file would name it.
func readTable() (table, pkg string, err error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", "", err
	}
	for root := dir; root != filepath.Dir(root); root = filepath.Dir(root) {
		text, err := os.ReadFile(filepath.Join(root, ".ci", "suites"))
		if !errors.Is(err, fs.ErrNotExist) {
			return string(text), "." + filepath.ToSlash(dir[len(root):]), err
		}
	}
	return "", "", fs.ErrNotExist
}

// suiteOf returns the first suite that runs a test of the package pkg, or "" if there is none.
func suiteOf(table, pkg, test string) string {
	var suite string
	for line := range strings.Lines(table) {
		switch words := strings.Fields(line); {
		case len(words) < 3: // the line defines neither a suite nor a test
		case words[0] == "suite":
			suite = words[1]
		case words[0] == "test" && slices.Contains(words[2:], pkg):
			if matches, _ := regexp.MatchString(words[1], test); matches {
				return suite
			}
		}
	}
	return ""
}

// SeedsVariable selects the seeds of generated tests: one, such as 17, or a range, such as 1-2000.
const SeedsVariable = "ZORILLA_SEEDS"

// Seeds returns the seeds of [SeedsVariable], or else the usual ones, which have the same form.
func Seeds(t testing.TB, usual string) (first, last uint64) {
	t.Helper()
	text := cmp.Or(os.Getenv(SeedsVariable), usual)
	from, to, _ := strings.Cut(text, "-")
	first, errFirst := strconv.ParseUint(from, 10, 32)
	last, errLast := strconv.ParseUint(cmp.Or(to, from), 10, 32)
	if errFirst != nil || errLast != nil || last < first {
		t.Fatalf("%s=%s: want a seed or a range, such as 17 or 1-2000", SeedsVariable, text)
	}
	return first, last
}
