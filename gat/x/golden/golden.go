// Package golden compares the messages that a test produces with a file, so that no test contains their wording.
//
// Each package has one such file, testdata/messages.golden. After a change to a message, update the file and read
// the difference:
//
//	ZORILLA_REWRITE=1 go test ./PACKAGE && git diff
//
// Rewriting only adds and replaces entries. To drop those of deleted tests, delete the file first.
package golden

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Rewrite reports whether tests should update their golden files instead of comparing with them.
func Rewrite() bool { return rewrite }

// The following variables are initialized before any test can change the environment or the working
// directory.
var (
	rewrite       = os.Getenv("ZORILLA_REWRITE") != ""
	packageDir, _ = os.Getwd()
	tempDir       = regexp.MustCompile(regexp.QuoteMeta(filepath.Clean(os.TempDir())) + `/Test[^/]*[0-9]/[0-9]{3}`)
)

// mu serializes access to the file by parallel tests.
var mu sync.Mutex

// Check fails the test unless got, formatted as by [fmt.Sprint], equals the entry for the test's name and label.
// The label distinguishes several checks in one test, and may be empty.
//
// The remaining arguments are pairs of a string that varies between runs, such as a port, and its placeholder.
// Directories from [testing.T.TempDir] become $TMP. Check is safe for concurrent use.
//
// The entries have the paths, quotes and system errors of Unix. On Windows, Check therefore compares only the
// absence of a message, such as a nil error.
func Check(t testing.TB, label string, got any, oldnew ...string) {
	t.Helper()
	text := strings.NewReplacer(oldnew...).Replace(fmt.Sprint(got))
	text = tempDir.ReplaceAllLiteralString(text, "$TMP")
	key := strings.TrimSpace(t.Name() + " " + strings.ReplaceAll(label, "\n", `\n`))
	if runtime.GOOS == "windows" && got != nil && text != "" {
		return
	}
	if err := check(filepath.Join(packageDir, "testdata", "messages.golden"), key, text, rewrite); err != nil {
		t.Error(err)
	}
}

// check compares text with the entry for key in a file, or updates that entry.
func check(file, key, text string, update bool) error {
	mu.Lock()
	defer mu.Unlock()
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	entries := parse(string(data))
	want, found := entries[key]
	if found && text == want {
		return nil
	}
	if !update {
		return fmt.Errorf("%s: got\n%s\nwant\n%s\nhint: if the change is right, run the test with ZORILLA_REWRITE=1", key, text, want)
	}

	entries[key] = text
	if err := os.MkdirAll(filepath.Dir(file), 0o777); err != nil {
		return err
	}
	return os.WriteFile(file, []byte(format(entries)), 0o666)
}

// format returns the contents of a file: each key on a line, followed by the lines of its text, indented by a tab.
func format(entries map[string]string) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		fmt.Fprintf(&b, "%s\n\t%s\n", key, strings.ReplaceAll(entries[key], "\n", "\n\t"))
	}
	return b.String()
}

// parse is the inverse of format.
func parse(data string) map[string]string {
	entries := make(map[string]string)
	var key string
	for line := range strings.Lines(data) {
		if text, ok := strings.CutPrefix(line, "\t"); ok {
			entries[key] += text
		} else {
			key = strings.TrimSuffix(line, "\n")
		}
	}
	for key, text := range entries {
		entries[key] = strings.TrimSuffix(text, "\n")
	}
	return entries
}
